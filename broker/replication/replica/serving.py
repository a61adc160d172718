"""Decides whether a replica may serve a client's request.

A crash can leave the end of a log (its *tail*) incomplete or wrong. A follower therefore serves no
consumers until it has compared its log with the leader's. A leader that was elected after a crash
is *on probation*: it waits to compare its log with another replica's (state/probation.py).
"""

from __future__ import annotations

from broker.replication.state.partition_machine import PartitionMachine, Role
from ottla.core.errors import ErrorCode, ProtocolError
from storage.directories.directory import StopState
from storage.manifest.trust import LogTrust
lazy from broker.replication.state.probation import LeaderProbation
lazy from ottla.core.clock import Clock
lazy from storage.log.log import Log


def offline_error() -> ProtocolError:
    return ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "the log directory is offline")


class ServingState:
    """Tracks the conditions, besides its role, under which a replica refuses clients.

    A leader may be on probation, a follower's log may await its comparison with the leader's, and
    an offline replica has an error code. The checks combine these with the state machine's role.
    """

    __slots__ = (
        "_clock",
        "_machine",
        "disputing_follower",
        "has_unchecked_tail",
        "log",
        "offline_code",
        "opened_end_offset",
        "probation",
    )

    def __init__(self, machine: PartitionMachine, log: Log | None, clock: Clock) -> None:
        self._machine = machine
        self._clock = clock
        self.log = log
        """The replica's log. Only `Partition.use_log` replaces it."""
        self.probation: LeaderProbation | None = None
        """Set if this replica was elected after a crash. It keeps the replica from serving until
        its log is checked for lost records (state/probation.py)."""
        self.has_unchecked_tail = log is not None and _has_tail_outside_manifest(log)
        """True after a crash, until a leader has accepted the log (stream/last_batch.py)."""
        self.opened_end_offset = 0 if log is None else log.log_end_offset
        """The log end offset when the log was opened. The unchecked tail lies below it."""
        self.disputing_follower: tuple[int, int] | None = None
        """(leader epoch, broker id) of a follower that waits because its last batch differs."""
        self.offline_code = ErrorCode.KAFKA_STORAGE_ERROR
        """The error code with which requests fail while the partition is offline."""

    def check_leader(self, current_leader_epoch: int, *, may_follow: bool = False) -> None:
        """Check that this broker leads in the request's leader epoch (KIP-320); -1 matches any.

        With `may_follow`, a follower passes too. Raises FENCED_LEADER_EPOCH for an older epoch,
        UNKNOWN_LEADER_EPOCH for a newer one, NOT_LEADER_OR_FOLLOWER or KAFKA_STORAGE_ERROR.
        """
        machine = self._machine
        if current_leader_epoch != -1 and current_leader_epoch != machine.leader_epoch:
            raise ProtocolError(
                ErrorCode.FENCED_LEADER_EPOCH
                if current_leader_epoch < machine.leader_epoch
                else ErrorCode.UNKNOWN_LEADER_EPOCH
            )
        self.check_role(may_follow)
        if self.probation is not None and self.probation.leader_epoch < machine.leader_epoch:
            self.probation = None
        if self.probation is not None and not self.probation.may_serve(self._clock.now_ms()):
            raise ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader waits for another eligible replica"
            )

    def check_role(self, may_follow: bool = False) -> None:
        """Check that this broker leads, or with `may_follow` serves as a follower.

        Unlike `check_leader`, this ignores the leader epoch and a probation.
        """
        role = self._machine.role
        if role is not Role.LEADER and not (may_follow and self.serves_as_follower):
            if role is Role.OFFLINE and self.offline_code is ErrorCode.KAFKA_STORAGE_ERROR:
                raise offline_error()
            raise ProtocolError(
                self.offline_code if role is Role.OFFLINE else ErrorCode.NOT_LEADER_OR_FOLLOWER
            )

    def check_can_serve(self, fetch_offset: int) -> None:
        """Raise NOT_LEADER_OR_FOLLOWER if this follower lags too much to serve a consumer (SAFETY
        rule 56).

        That is the case if it has left the ISR, or if `fetch_offset` is beyond its log end. The
        consumer would otherwise wait here for records that only the leader has, or reset its
        position.
        """
        if self._machine.is_leader:
            return
        if not self.has_left_isr:
            if self.log is None or self._machine.role is Role.OFFLINE:
                raise offline_error()
            if fetch_offset <= self.log.log_end_offset:
                return
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "this replica lags")

    @property
    def serves_as_follower(self) -> bool:
        """Whether this replica is a follower that consumers may read.

        A *suspended* replica must first restore missing records from the archive.
        """
        is_ready = not (self._machine.is_suspended or self._awaits_leader_log_comparison)
        return self._machine.role is Role.FOLLOWER and is_ready

    @property
    def has_left_isr(self) -> bool:
        machine = self._machine
        return machine.leader_id is not None and machine.node_id not in machine.isr

    @property
    def _awaits_leader_log_comparison(self) -> bool:
        """Whether the log must be compared with the leader's before consumers may read it.

        It may end in batches that do not belong to it, or contain records that had been deleted.

        Its trust is SOUND unless its files may have been removed or replaced.
        """
        is_suspect = self.log is not None and self.log.facts.trust is not LogTrust.SOUND
        return self.has_unchecked_tail or is_suspect


def _has_tail_outside_manifest(log: Log) -> bool:
    """Whether the log ends in records that its manifest, the file that lists its segments, does not
    cover.

    The manifest describes the last segment only after a clean shutdown. After a crash, even a fully
    synced segment is not covered.
    """
    has_crashed = log.directory.stop_state is not StopState.CLEAN
    return log.scanned_bytes > 0 or (has_crashed and log.size_bytes > 0)
