"""The description of a topology, with all its processors and stores, for tools (KIP-1331).

The coordinator of a streams group asks one member for the description, and only stores it for
tools. It is stored as the body of a StreamsGroupTopologyDescriptionUpdate request of version 0,
without the ids.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH
from broker.coordinators.groups.modern.records import ModernRecord
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.records import DescriptionRecord
from broker.coordinators.groups.streams.requests import StoreTopologyDescription, StreamsHeartbeat
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.streams_group_topology_description_update_request import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    TopologyDescription,
)
from storage.process.slicing import paced

DESCRIPTION_BYTES_MAX: Final = 512 * 1024
DESCRIPTION_NAMES_MAX: Final = 20_000
DESCRIPTION_REQUEST_INTERVAL_MS: Final = 30_000


def pack_description(description: TopologyDescription) -> bytes | None:
    """Return the bytes to store, or None if the description is too large."""
    nodes = [node for part in description.subtopologies for node in part.nodes]
    nodes += [
        node for store in description.global_stores for node in (store.source, store.processor)
    ]
    names = sum(1 + len(n.source_topics) + len(n.stores) + len(n.successors) for n in paced(nodes))
    if len(description.subtopologies) + names > DESCRIPTION_NAMES_MAX:
        return None
    data = StreamsGroupTopologyDescriptionUpdateRequest(topology_description=description).encode(0)
    return data if len(data) <= DESCRIPTION_BYTES_MAX else None


def unpack_description(data: bytes) -> TopologyDescription:
    return StreamsGroupTopologyDescriptionUpdateRequest.decode(data, 0).topology_description


def should_request_description(group: StreamsGroup, request: StreamsHeartbeat, now_ms: int) -> bool:
    """Whether to ask this member for the description of its topology.

    The group asks at most one member per `DESCRIPTION_REQUEST_INTERVAL_MS`. A joining member is
    asked even if a description is stored: a new version of the application may have other
    processors with the same topics.
    """
    topology_epoch, stored = group.topology.topology_epoch, group.stored
    handled_epochs = (stored.described_topology_epoch, stored.oversized_description_topology_epoch)
    if (
        not request.can_send_topology_description
        or now_ms < group.transient.next_description_request_ms
        or group.members[request.member_id].topology_epoch != topology_epoch
        or (topology_epoch in handled_epochs and request.member_epoch != JOIN_MEMBER_EPOCH)
    ):
        return False
    group.transient.next_description_request_ms = now_ms + DESCRIPTION_REQUEST_INTERVAL_MS
    return True


def description_records(
    group: StreamsGroup, request: StoreTopologyDescription
) -> list[ModernRecord]:
    """Return the records that store a description, or that mark it as rejected for its size.

    Raises UNKNOWN_MEMBER_ID or INVALID_REQUEST.
    """
    group.check_member(request.member_id)
    topology_epoch = group.topology.topology_epoch
    if request.topology_epoch != topology_epoch:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the group's topology has epoch {topology_epoch}"
        )
    is_refused = request.description is None
    stored = replace(
        group.stored,
        described_topology_epoch=None if is_refused else topology_epoch,
        oversized_description_topology_epoch=topology_epoch if is_refused else None,
    )
    records: list[ModernRecord] = []
    if request.description != group.description:
        records.append(DescriptionRecord(group.group_id, request.description))
    if stored != group.stored:
        records.append(group.epoch_record(stored))
    return records
