"""Starts, stops and inspects the scrubs of a cluster's brokers.

A *scrub* is a read of a broker's logs that finds damage on the disk. Each broker has its own
scrubber, so each call goes to one broker. `ottla.protocol.calls.scrub` defines the calls.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ottla.client.administration.calls import ProbeLostError, send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import AuthenticationError
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.call import Call
from ottla.protocol.calls.scrub import Action, Arguments, DamagedRange, ScrubStatus

GIVE_UP_MS_MAX: Final = 600_000
"""The time-out for discarding a damaged range. Each replica may have to rewrite a segment."""


def on_each(
    cluster: Cluster,
    registered: Iterable[int],
    action: str,
    topic: str | None,
    broker_id: int | None,
    validate_only: bool,
) -> list[ScrubStatus]:
    """Send a scrub action to one broker or to all, and return the status of each.

    `registered` has the ids of all brokers, including fenced ones. A broker that is down or too old
    gets a status with an `error`, and the other brokers are still called.
    """
    cluster.retry("finding the brokers", lambda: cluster.metadata([]))
    brokers = sorted({*registered, *cluster.brokers})
    if broker_id is not None and broker_id not in brokers:
        raise ProtocolError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"the cluster has no broker {broker_id}"
        )
    statuses = []
    for target_id in brokers if broker_id is None else [broker_id]:
        try:
            if target_id not in cluster.brokers:
                raise OttlaError("it is stopped or fenced")
            call = table.CALLS[f"/scrub/{Action(action)}"]
            statuses.append(_call(cluster, target_id, call, Arguments(topic=topic), validate_only))
        except ProtocolError, AuthenticationError:
            raise
        except OttlaError as error:
            statuses.append(ScrubStatus(broker_id=target_id, error=str(error)))
    return statuses


def give_up(
    cluster: Cluster,
    topic: str,
    partition: int,
    offset: int | None,
    *,
    force: bool,
    marker: str | None,
    validate_only: bool,
) -> list[DamagedRange]:
    """Accept the loss of a damaged range of offsets, and return the parts that are lost.

    If `offset` is None, this applies to all damaged ranges of the partition. The replicas are asked
    one after the other, the leader first. The first broker that has the damage discards the range
    on all replicas.
    """
    arguments = Arguments(
        topic=topic,
        partition=partition,
        offset=offset,
        all_ranges=offset is None,
        force=force,
        marker=marker,
    )
    cluster.topics.pop(topic, None)  # drop the cached metadata: replicas may have moved
    partitions = cluster.topic(topic, wait_ms=1_000).partitions
    if not 0 <= partition < len(partitions):
        raise ProtocolError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"{topic} has no partition {partition}; its last one is {len(partitions) - 1}",
        )
    for description in partitions:
        if description.index == partition:
            for broker_id in sorted(
                description.replicas, key=lambda replica: replica != description.leader_id
            ):
                if broker_id in cluster.brokers:
                    result = _call(
                        cluster, broker_id, table.SCRUB_GIVE_UP, arguments, validate_only
                    )
                    # None means that this broker has no damage at the offset.
                    if result is not None:
                        return [*result]
    where = "in" if offset is None else f"at offset {offset} of"
    raise ProtocolError(
        ErrorCode.RESOURCE_NOT_FOUND,
        f"no running broker has damage {where} {topic}-{partition}: 'ottla scrub status' lists the "
        "damaged ranges",
    )


def _call[ResultT](
    cluster: Cluster,
    broker_id: int,
    call: Call[Arguments, ResultT],
    arguments: Arguments,
    validate_only: bool,
) -> ResultT:
    """Send a call to one broker, and repeat it once if the connection broke before it was sent."""

    def attempt() -> ResultT:
        return send_call(
            cluster.connection(broker_id),
            call,
            arguments,
            validate_only=validate_only,
            timeout_ms=GIVE_UP_MS_MAX if call.action == Action.GIVE_UP else None,
            if_unknown=f"broker {broker_id} has no scrubber, which needs Ottla 0.4 or later",
        )

    try:
        return attempt()
    except ProbeLostError:
        return attempt()
