"""Requests to a streams group, and the results, for all protocol versions."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from broker.coordinators.groups.kind import KindSpecificRequest
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH, STATIC_LEAVE_EPOCH
from broker.coordinators.groups.stored import RECORD_STRING_BYTES_MAX, all_fit_in_record
from broker.coordinators.groups.streams.configuration import ConfiguredTopology, Status
from broker.coordinators.groups.streams.endpoints import MemberEndpointPartitions
from broker.coordinators.groups.streams.group import StreamsGroup
from broker.coordinators.groups.streams.records import Endpoint
from broker.coordinators.groups.streams.topology import (
    NO_TASKS,
    StreamsInternalTopic,
    TaskOffsets,
    Tasks,
    Topology,
)
from ottla.core.errors import ErrorCode, ProtocolError

HOST_LENGTH_MAX: Final = 255
"""The longest host of an endpoint. Every member receives the hosts of all others."""


@dataclass(frozen=True, slots=True)
class StreamsHeartbeatResult:
    member_epoch: int
    heartbeat_interval_ms: int
    statuses: Mapping[Status, str]
    assignment: Tasks | None = None
    """The member's tasks, or None if the member already has this assignment."""
    endpoint_epoch: int = 0
    endpoints: tuple[MemberEndpointPartitions, ...] | None = None
    """The partitions of each endpoint, or None if the member already has this table."""
    requests_topology_description: bool = False
    missing_topics: tuple[StreamsInternalTopic, ...] = ()
    """The missing internal topics. The handler creates them, subject to the member's ACLs."""


@dataclass(frozen=True, slots=True)
class StreamsHeartbeat(KindSpecificRequest[StreamsHeartbeatResult]):
    """The heartbeat of a member. A field is None if it is unchanged since the last heartbeat."""

    group_id: str
    member_id: str
    member_epoch: int
    client_id: str = ""
    client_host: str = ""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int | None = None
    topology: Topology | None = None
    owned: Tasks | None = None
    process_id: str | None = None
    endpoint: Endpoint | None = None
    endpoint_epoch: int = 0
    tags: tuple[tuple[str, str], ...] | None = None
    task_offsets: TaskOffsets | None = None
    task_end_offsets: TaskOffsets | None = None
    wants_shutdown: bool = False
    can_send_topology_description: bool = False
    """Whether the client can be asked for the description of its topology."""

    def check(self) -> None:
        """Raise INVALID_REQUEST if a field is invalid."""
        if fault := self._invalid_string_reason() or self._invalid_epoch_reason():
            raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)

    def _invalid_string_reason(self) -> str | None:
        ids = (self.group_id, self.member_id, self.instance_id, self.rack_id)
        names = [name for name in ids if name is not None]
        if not all(name.strip() for name in names):
            return "group id, member id, instance id and rack id must not be empty"
        tags = "".join(key + value for key, value in self.tags or ())
        if not all_fit_in_record([*names, self.client_id, self.process_id or "", tags]):
            return (
                "a name, or all client tags together, "
                f"have more than {RECORD_STRING_BYTES_MAX} bytes"
            )
        if self.endpoint is not None and len(self.endpoint[0]) > HOST_LENGTH_MAX:
            return f"the host of the endpoint has more than {HOST_LENGTH_MAX} characters"
        return None

    def _invalid_epoch_reason(self) -> str | None:
        if self.member_epoch < STATIC_LEAVE_EPOCH:
            return "the member epoch must be at least -2"
        if self.member_epoch == STATIC_LEAVE_EPOCH and self.instance_id is None:
            return "a member without instance id must leave with epoch -1"
        if self.member_epoch != JOIN_MEMBER_EPOCH:
            return None if self.topology is None else "only a joining member may send a topology"
        if self.topology is None or self.rebalance_timeout_ms is None or self.owned != NO_TASKS:
            return "a member must join with a topology, a rebalance time-out and empty task lists"
        return None


@dataclass(frozen=True, slots=True)
class StoreTopologyDescription(KindSpecificRequest[None]):
    """The request with which a member sends the description of its topology."""

    group_id: str
    member_id: str
    topology_epoch: int
    description: bytes | None
    """The packed description, or None if it is too large to store."""

    def check(self) -> None:
        if not self.group_id.strip() or not self.member_id.strip():
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "group id and member id must not be empty"
            )


@dataclass(frozen=True, slots=True)
class DescribeStreamsGroupRequest(KindSpecificRequest[tuple[StreamsGroup, ConfiguredTopology]]):
    """A request for a copy of a streams group, and its configuration.

    It fails with GROUP_ID_NOT_FOUND if the group does not exist or is of another kind.
    """

    group_id: str
