"""Moves each member towards its *target*, the partitions that the assignor chose for it (KIP-848).

Ownership is exclusive: a member must revoke a partition before another member receives it.

A partition is free once its former owner has confirmed that it does not use it. The owner does so
with a heartbeat that does not list the partition. Until then, the partition is in the owner's
`assigned` or `pending_revocation`. Streams groups apply the same rule to their tasks.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from typing import Any, ClassVar, Final, Protocol, TypeVar

from broker.coordinators.groups.modern.group import STATIC_LEAVE_EPOCH, ServerAssignedGroup
from broker.coordinators.groups.modern.records import MemberAssignment, MemberState
from broker.coordinators.groups.requests import CommitRequest
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

UnitT = TypeVar("UnitT")

FAST_HEARTBEAT_INTERVAL_MS_MIN: Final = 500
FAST_HEARTBEAT_MS_PER_MEMBER: Final = 10
"""What each member of the group adds to `fast_heartbeat_interval_ms`.

The interval grows with the group, so that waiting members do not overload their coordinator.
"""


class _Member(Protocol):
    @property
    def instance_id(self) -> str | None: ...


MemberT = TypeVar("MemberT", bound=_Member)
ProgressT = TypeVar("ProgressT", bound=MemberAssignment[Any])


class ReconcilingGroup(ServerAssignedGroup[MemberT, UnitT, ProgressT]):
    """A consumer group or a streams group. Its members may be static, and commit offsets."""

    __slots__ = ()

    MEMBERS_TEXT_FOR_ERRORS: ClassVar[str]
    """What error messages call the members."""

    @property
    def is_reconciled(self) -> bool:
        """Whether every member has its target."""
        return all(
            current.member_epoch == self.assignment_epoch and current.state is MemberState.STABLE
            for current in map(self.current, self.members)
        )

    @property
    def fast_heartbeat_interval_ms(self) -> int:
        """The shorter heartbeat interval of a member that waits for partitions or tasks, so that it
        receives them soon after they are free.
        """
        return max(FAST_HEARTBEAT_INTERVAL_MS_MIN, len(self.members) * FAST_HEARTBEAT_MS_PER_MEMBER)

    def static_member_id(self, instance_id: str) -> str | None:
        """Return the id of the member with this instance id, or None."""
        return next(
            (m for m, member in self.members.items() if member.instance_id == instance_id), None
        )

    def check_member(self, member_id: str, instance_id: str | None = None) -> None:
        """Raise UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID unless the member is in the group."""
        if instance_id is not None:
            known_id = self.static_member_id(instance_id)
            if known_id is None:
                raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID, "no member has this instance id")
            if known_id != member_id:
                raise ProtocolError(ErrorCode.FENCED_INSTANCE_ID)
        if member_id not in self.members:
            raise self.unknown_member_error(member_id)

    # ---- offsets

    def check_offset_commit(
        self, request: CommitRequest, now_ms: int, *, is_transactional: bool
    ) -> None:
        if request.generation < 0 and not self.members:
            return
        if is_transactional and request.has_no_member_identity:
            return
        self.check_member(request.member_id)
        # `is_old` means that the request's version predates the consumer protocol.
        if request.is_old and not is_transactional and not self._is_classic(request.member_id):
            raise ProtocolError(
                ErrorCode.UNSUPPORTED_VERSION,
                f"{self.MEMBERS_TEXT_FOR_ERRORS} must commit with OffsetCommit version 9 or later",
            )
        member_epoch = self.current(request.member_id).member_epoch
        # In these groups, the request's generation field carries the member epoch.
        if request.generation == member_epoch:
            return
        if request.generation > member_epoch or not self._has_owned_since_epoch(request):
            raise self._wrong_epoch_error(request.member_id)

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Check that a member that reads offsets uses its current epoch.

        Raises UNKNOWN_MEMBER_ID or STALE_MEMBER_EPOCH, or ILLEGAL_GENERATION for a classic member.
        """
        if member_id is not None or member_epoch >= 0:
            self.check_member(member_id or "")
            if member_epoch != self.current(member_id or "").member_epoch:
                raise self._wrong_epoch_error(member_id or "")

    @abstractmethod
    def _has_owned_since_epoch(self, request: CommitRequest) -> bool:
        """Whether the member has had all these partitions since the epoch in its request."""

    def _is_classic(self, member_id: str) -> bool:
        """Whether a member uses the classic protocol."""
        return False

    def _wrong_epoch_error(self, member_id: str) -> ProtocolError:
        is_classic = self._is_classic(member_id)
        code = ErrorCode.ILLEGAL_GENERATION if is_classic else ErrorCode.STALE_MEMBER_EPOCH
        return ProtocolError(code, f"the member is in epoch {self.current(member_id).member_epoch}")


def check_member_epoch[UnitT](
    current: MemberAssignment[UnitT], member_epoch: int, owned: frozenset[UnitT] | None
) -> None:
    """Raise FENCED_MEMBER_EPOCH unless the heartbeat has the member's current epoch.

    The response with the new epoch may have been lost. The previous epoch is therefore accepted
    too, if the member reports only partitions that are still assigned to it.
    """
    if member_epoch == current.member_epoch:
        return
    if (
        current.member_epoch != STATIC_LEAVE_EPOCH
        and member_epoch == current.previous_epoch
        and owned is not None
        and owned <= current.assigned
    ):
        return
    raise ProtocolError(
        ErrorCode.FENCED_MEMBER_EPOCH, f"the member is in epoch {current.member_epoch}"
    )


def reconcile[UnitT, ProgressT: MemberAssignment[Any]](
    current: ProgressT,
    target: frozenset[UnitT],
    target_epoch: int,
    owned: frozenset[UnitT] | None,
    is_free: Callable[[UnitT], bool],
) -> ProgressT:
    """Return the member's next state, or `current` itself if nothing changes.

    `owned` holds the partitions that the member reports to use. It is None if the heartbeat leaves
    them out. `is_free` returns whether no other member has the given partition.
    """
    if current.state is MemberState.UNREVOKED_PARTITIONS:
        if owned is None or owned & current.pending_revocation:
            return current
    elif current.state is MemberState.STABLE and current.member_epoch == target_epoch:
        return current
    kept = current.assigned & target
    revoked = current.assigned - target
    if revoked and (owned is None or owned & revoked):
        return type(current)(
            current.member_epoch,
            current.previous_epoch,
            MemberState.UNREVOKED_PARTITIONS,
            kept,
            revoked,
        )
    wanted = target - kept
    free = frozenset(partition for partition in paced(wanted) if is_free(partition))
    state = MemberState.STABLE if len(free) == len(wanted) else MemberState.UNRELEASED_PARTITIONS
    next_state = type(current)(target_epoch, current.member_epoch, state, kept | free, frozenset())
    is_same = (next_state.state, next_state.assigned) == (current.state, current.assigned)
    return current if is_same and current.member_epoch == target_epoch else next_state
