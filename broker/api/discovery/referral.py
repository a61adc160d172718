"""The Metadata response of a broker that no controller confirms.

The response names no leader for the partitions that this broker may have lost. An error alone moves
no client, since each asks the same broker again. The handler therefore also closes the connection,
because librdkafka prefers an open one. A broker that serves no partition lists only the others.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from ottla.core.errors import ErrorCode
from storage.process.slicing import paced

if TYPE_CHECKING:
    from broker.api.security.session import Session
    from broker.confirmation.verdict import Verdict
    from controller.metadata.state import ClusterState
    from ottla.protocol.messages.metadata_response import MetadataResponse

_ABSENT: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
CLOSE_DELAY_MS: Final = 250
"""kafka-python discards a response if it reads the end of the connection together with it."""


def close_after_response(session: Session, reason: str) -> None:
    """Close the connection once the client has had time to read the current response."""
    asyncio.get_running_loop().call_later(CLOSE_DELAY_MS / 1000, session.end, reason)


def refer_to_others(
    response: MetadataResponse, state: ClusterState, verdict: Verdict, *, serves_partition: bool
) -> bool:
    """Withhold what is unconfirmed. Return whether the client has to ask another broker."""
    is_useless = verdict.is_cut_off and not serves_partition
    must_leave = is_useless
    for topic in paced(response.topics):
        if topic.error_code in _ABSENT and not verdict.is_metadata_current:
            topic.error_code, must_leave = int(ErrorCode.LEADER_NOT_AVAILABLE), True
        for entry in paced(topic.partitions):
            if entry.leader_id != verdict.node_id:
                must_leave |= not (
                    verdict.is_metadata_current or verdict.agrees_with(entry.leader_id)
                )
                continue
            partition = state.partition(topic.topic_id, entry.partition_index)
            if partition is None or not verdict.covers_committed(state, partition):
                entry.leader_id, entry.error_code = -1, int(ErrorCode.LEADER_NOT_AVAILABLE)
                must_leave = True
    others = [broker for broker in response.brokers if broker.node_id != verdict.node_id]
    if must_leave and others:
        response.controller_id = others[0].node_id
        response.brokers = others if is_useless else response.brokers
    return must_leave
