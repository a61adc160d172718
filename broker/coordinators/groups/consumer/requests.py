"""Requests from members of a consumer group, and the results, for all protocol versions."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from broker.coordinators.groups.consumer.records import StoredMemberMetadata
from broker.coordinators.groups.kind import KindSpecificRequest
from broker.coordinators.groups.modern.group import STATIC_LEAVE_EPOCH
from broker.coordinators.groups.modern.records import TopicPartitions
from broker.coordinators.groups.stored import all_fit_in_record
from ottla.core.errors import ErrorCode, ProtocolError


def _may_describe_any_topic(topic: str) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class ConsumerHeartbeatResult:
    member_id: str
    member_epoch: int
    heartbeat_interval_ms: int
    assignment: TopicPartitions | None
    """The member's partitions, or None if they are the same as in the last response."""


@dataclass(frozen=True, slots=True)
class ConsumerHeartbeat(KindSpecificRequest[ConsumerHeartbeatResult]):
    group_id: str
    member_id: str
    member_epoch: int
    instance_id: str | None
    rack_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    """The rebalance time-out, or -1 if it is unchanged since the last heartbeat. In the fields
    below, None means unchanged.
    """
    topics: tuple[str, ...] | None
    assignor: str | None
    owned: TopicPartitions | None
    regex: str | None = None
    """The member's regular expression. It is empty if the member has removed its expression."""
    may_describe: Callable[[str], bool] = _may_describe_any_topic
    """Returns whether the client may describe a topic. Expressions match only such topics."""

    def check(self) -> None:
        """Raise INVALID_REQUEST if a field is invalid."""
        names = (self.group_id, self.member_id, self.instance_id, self.rack_id)
        if any(name is not None and not name.strip() for name in names):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                "group id, member id, instance id and rack id must not be empty",
            )
        if self.member_epoch == STATIC_LEAVE_EPOCH and self.instance_id is None:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "a member without instance id must leave with epoch -1"
            )
        texts = [self.member_id, self.instance_id or "", self.rack_id or "", self.client_id]
        if not all_fit_in_record([*texts, *(self.topics or ())]):
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "a name is longer than 32767 bytes")


@dataclass(frozen=True, slots=True)
class DescribedConsumer:
    """One member of a described group."""

    member_id: str
    subscriber: StoredMemberMetadata
    member_epoch: int
    assigned: TopicPartitions
    """The member's partitions, including those that it has yet to give up."""
    target: TopicPartitions


@dataclass(frozen=True, slots=True)
class ConsumerGroupDescription:
    group_id: str
    state: str
    epoch: int
    assignment_epoch: int
    assignor: str
    members: tuple[DescribedConsumer, ...]


@dataclass(frozen=True, slots=True)
class DescribeConsumerGroupRequest(KindSpecificRequest[ConsumerGroupDescription]):
    """A request to describe a consumer group.

    It fails with GROUP_ID_NOT_FOUND if the group does not exist or is of another kind.
    """

    group_id: str
