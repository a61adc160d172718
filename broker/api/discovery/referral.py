"""Sends clients to other brokers while this broker's metadata may be out of date.

The active controller normally *confirms* a broker: it promises that no other broker has taken over
its partitions. A broker without this promise asks the other brokers. Their responses are the
`Verdict`, and a broker that does not respond is *silent*.

The Metadata response then names no leader for the partitions that this broker may have lost. An
error alone is not enough, because clients ask the same broker again. The handler therefore also
closes the connection, since librdkafka prefers a broker to which it is connected. A broker that is
cut off and serves no partition also omits itself from the list of brokers.

Several brokers may have missed the same election, and then confirm each other's old metadata. A
client would alternate between these brokers for ever, even if it could reach the new leader, which
they cannot reach. A broker therefore also closes the connection of a client that keeps asking about
a partition that a silent broker may lead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from broker.confirmation.verdict import possible_new_leaders
from ottla.core.errors import ErrorCode
from storage.process.slicing import paced
lazy from broker.api.security.session import Session
lazy from broker.confirmation.verdict import Verdict
lazy from controller.metadata.state import ClusterState, TopicMetadata
lazy from ottla.protocol.messages.metadata_response import MetadataResponse

_UNKNOWN_TOPIC_CODES: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
CLOSE_DELAY_MS: Final = 250
"""The delay between a response and the close of its connection.

kafka-python discards a response if it reads the end of the connection together with it.
"""
METADATA_REPEATS_MAX: Final = 5
"""The number of Metadata requests in quick succession at which the connection is closed."""
METADATA_REPEAT_GAP_MS_MAX: Final = 2_000
"""The longest gap at which a request counts as a repeat. Clients back off for at most a second."""


def close_after_response(session: Session, reason: str) -> None:
    """Close the connection once the client has had time to read the current response."""
    asyncio.get_running_loop().call_later(CLOSE_DELAY_MS / 1000, session.end, reason)


def disconnect_stuck_client(
    session: Session,
    topics: Iterable[TopicMetadata],
    state: ClusterState,
    verdict: Verdict,
    now_ms: int,
) -> None:
    """Count a Metadata request, and close the connection at the `METADATA_REPEATS_MAX`th in quick
    succession.

    A request counts only if a silent broker may have become the leader of one of its partitions. A
    client whose other requests succeed rarely asks for metadata, so it keeps its connection.
    """
    if not any(
        partition.leader_id not in verdict.silent
        and not verdict.silent.isdisjoint(possible_new_leaders(state, partition))
        for topic in topics
        for partition in paced(topic.partitions)
    ):
        return
    is_repeat = now_ms - session.metadata_requested_ms <= METADATA_REPEAT_GAP_MS_MAX
    session.metadata_repeats = session.metadata_repeats + 1 if is_repeat else 1
    session.metadata_requested_ms = now_ms
    if session.metadata_repeats == METADATA_REPEATS_MAX:
        close_after_response(
            session, "the client keeps asking for metadata, and a silent broker may know more"
        )


def refer_client_to_other_brokers(
    response: MetadataResponse, state: ClusterState, verdict: Verdict, *, serves_partition: bool
) -> bool:
    """Put LEADER_NOT_AVAILABLE into `response` where this broker's metadata may be out of date.

    Returns whether the client must ask another broker. `serves_partition` is whether clients can
    still read at least one partition that this broker leads.
    """
    # A broker is *cut off* if another broker reports it as fenced, or most brokers are silent.
    is_useless = verdict.is_cut_off and not serves_partition
    must_ask_another_broker = is_useless
    for topic in paced(response.topics):
        # `confirms_absence` is whether this broker may report that a topic does not exist.
        if topic.error_code in _UNKNOWN_TOPIC_CODES and not verdict.confirms_absence:
            topic.error_code, must_ask_another_broker = int(ErrorCode.LEADER_NOT_AVAILABLE), True
        for entry in paced(topic.partitions):
            if entry.leader_id != verdict.node_id:
                must_ask_another_broker |= not (
                    verdict.is_metadata_current or verdict.is_up_to_date_with(entry.leader_id)
                )
                continue
            partition = state.partition(topic.topic_id, entry.partition_index)
            if partition is None or not verdict.allows_committed_access(state, partition):
                entry.leader_id, entry.error_code = -1, int(ErrorCode.LEADER_NOT_AVAILABLE)
                must_ask_another_broker = True
    others = [broker for broker in response.brokers if broker.node_id != verdict.node_id]
    if must_ask_another_broker and others:
        response.controller_id = others[0].node_id
        response.brokers = others if is_useless else response.brokers
    return must_ask_another_broker
