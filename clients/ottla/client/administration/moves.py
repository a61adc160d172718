"""Sends the admin calls that set placement goals and move replicas.

`ottla.protocol.calls.moves` defines the calls.

A *move* is a partition reassignment. A *goal* is a stored target for the placement of replicas,
such as draining a broker, from which the controller derives moves.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import batched

from ottla.client.administration.calls import send_call
from ottla.client.administration.features import finalized_level
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.core.reassignment.planner import Change
from ottla.protocol.calls import table
from ottla.protocol.calls.call import Call
from ottla.protocol.calls.moves import (
    PARTITIONS_MAX,
    Arguments,
    Assignment,
    Goal,
    Holdings,
    Loss,
    MoveStatus,
)


def has_goals(cluster: Cluster) -> bool:
    """Return whether the cluster supports goals."""
    if finalized_level(cluster) < Level.GOALS:
        return False
    try:
        status(cluster)
    except UnsupportedApiError:  # Apache Kafka also has a metadata.version this high, but no goals
        return False
    return True


def status(cluster: Cluster) -> MoveStatus:
    return _call(cluster, table.MOVES_STATUS, Arguments(), validate_only=True)


def holdings(cluster: Cluster, broker_id: int) -> Holdings:
    """Return the replicas that a broker stores."""
    arguments = Arguments(broker_id=broker_id)
    return _call(cluster, table.MOVES_HOLDINGS, arguments, validate_only=True)


def set_goals(
    cluster: Cluster, goals: Sequence[Goal], rate: int | None, validate_only: bool
) -> list[Change]:
    """Store the goals, and return the planned moves. `rate` is in bytes per second."""
    arguments = Arguments(goals=tuple(goals), rate=rate)
    result = _call(cluster, table.MOVES_SET_GOALS, arguments, validate_only)
    return [*result]


def withdraw_goals(cluster: Cluster, topics: Sequence[str], validate_only: bool) -> list[Goal]:
    """Withdraw the goals that move `topics`, or all goals if it is empty, and return them."""
    result = _call(
        cluster, table.MOVES_WITHDRAW_GOALS, Arguments(topics=tuple(topics)), validate_only
    )
    return [*result]


def reassign(
    cluster: Cluster,
    targets: Mapping[TopicPartition, Sequence[int]],
    rate: int | None,
    validate_only: bool,
) -> list[Change]:
    """Begin to move partitions, and return the changes. `rate` is in bytes per second."""
    # Many partitions need several calls, and each call validates only its own partitions. Validate
    # all of them before the first move begins.
    if len(targets) > PARTITIONS_MAX and not validate_only:
        reassign(cluster, targets, rate, validate_only=True)
    changes: list[Change] = []
    for part in _split_into_calls(
        [Assignment(*key, tuple(targets[key])) for key in sorted(targets)]
    ):
        result = _call(
            cluster, table.MOVES_REASSIGN, Arguments(partitions=part, rate=rate), validate_only
        )
        changes += result
    return changes


def losses(cluster: Cluster, broker_id: int) -> list[Loss]:
    """Return the moves that wait because this broker may have the only copy of some records."""
    result = _call(cluster, table.MOVES_GIVE_UP, Arguments(broker_id=broker_id), validate_only=True)
    return [*result]


def give_up(
    cluster: Cluster, broker_id: int, partitions: Sequence[TopicPartition], validate_only: bool
) -> None:
    """Accept the possible loss of a broker's replicas, so that their moves end."""
    for part in _split_into_calls([Assignment(*key) for key in partitions]):
        _call(
            cluster,
            table.MOVES_GIVE_UP,
            Arguments(broker_id=broker_id, partitions=part),
            validate_only,
        )


def _split_into_calls(assignments: Sequence[Assignment]) -> Iterator[tuple[Assignment, ...]]:
    return batched(assignments, PARTITIONS_MAX)


def _call[ResultT](
    cluster: Cluster, call: Call[Arguments, ResultT], arguments: Arguments, validate_only: bool
) -> ResultT:
    def attempt() -> ResultT | ProtocolError:
        try:
            return send_call(
                cluster.control(),
                call,
                arguments,
                validate_only=validate_only,
                if_unknown="the broker has no goals, which need Ottla 0.5.0 or later",
            )
        except ProtocolError as error:
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                # Return the error so that it is not retried: it comes from the active controller,
                # whose metadata is current.
                return error
            raise

    result = cluster.retry("asking the active controller about moves", attempt)
    if isinstance(result, ProtocolError):
        raise result
    return result
