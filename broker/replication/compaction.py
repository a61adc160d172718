"""Keeps compaction from removing a tombstone or transaction marker that a replica still needs.

Tombstones and markers are both called *deletions* here (storage/manifest/deletions.py). A replica
that misses one disagrees with the others for ever. For example, it keeps a key that they deleted.

**Waiting.** A deletion *expires* when delete.retention.ms allows its removal. Before a replica
removes an expired deletion, it waits until all replicas have compacted their logs past it.

For this, each follower reports to the leader up to which offset it has compacted. A follower that
has not reported counts as offset 0. The leader sends the lowest offset, including its own, to the
followers. To shorten the wait, a replica asks the others to compact past its expired deletions,
even if their logs are below min.cleanable.dirty.ratio.

**The time limit.** Replicas stop waiting and remove a deletion once it has been expired for
`wait_ms_max` (the setting ottla.compaction.replica.wait.max.ms). They wait longer only if the
removal would force a follower that is copying the log to start over.

**Outdated logs.** Consistency does not depend on the waiting, because a follower that may have
missed a deletion copies the whole log again:

- When a follower *subscribes* (starts to replicate), the leader reports below which offset it has
  removed deletions.
- If the follower's log ends below that offset, the log is *outdated*. The exception is a follower
  that began its copy with an empty log, if the leader has removed no deletion since then.
- An outdated replica cannot join the ISR. Only committed records are compacted, so an outdated log
  ends below the high watermark.
- If a batch is damaged on the leader's disk, an outdated log may have the only intact copy. The
  follower therefore replaces its log only after the leader has checked its own log for damage.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from broker.control.metadata_cache import MetadataCache
from broker.replication.feed import ReplicaFeed
from broker.replication.state.partition_machine import PartitionMachine
from controller.partitions.remedies import broker_emptying_steps, start_or_remove_steps
from ottla.core.clock import Clock
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import broker_list_text
from ottla.core.health.steps import Action, manual_step
from storage.config import NEVER
from storage.manifest.deletions import (
    KEEP_ALL_TOMBSTONES,
    RemovedTombstones,
    TombstoneRemovalLimits,
)
lazy from storage.log.log import Log

DISCONNECTED_FOLLOWER_WAIT_MS: Final = 600_000
"""If a follower disconnects while copying a log, the leader keeps tombstones for it up to this
long, so that the follower can resume its copy."""


class CompactionProgressReport(NamedTuple):
    """How far a replica has compacted, and how far it asks the other replicas to compact."""

    clean_offset: int = 0
    wanted_offset: int = 0


class LeaderCompactionState(NamedTuple):
    """Which tombstones and markers the leader has removed. Sent to a follower that subscribes."""

    removed_offset: int = 0
    removed_version: int = 0
    follower_must_keep_log: bool = False
    """True if the follower could be elected leader, or has records that the leader has lost. It
    must then not discard its log."""
    may_have_damage: bool = False
    """True if the leader's log is damaged, or not yet checked for damage. The follower must then
    keep its own log, which a repair may need."""

    @property
    def removed(self) -> RemovedTombstones:
        return RemovedTombstones(self.removed_offset, self.removed_version)


def is_outdated(log_end_offset: int, own: RemovedTombstones, source: RemovedTombstones) -> bool:
    """Whether a follower may have missed a tombstone or marker that the leader has removed.

    `log_end_offset` is the end of the follower's log, which must not be empty. `own` describes what
    compaction has removed from that log, and `source` what it has removed from the leader's.
    """
    return log_end_offset < source.end_offset and own != source


def can_continue_log(log: Log, source: RemovedTombstones) -> bool:
    """Return whether a follower can keep `log` and continue to replicate from its end.

    `source` describes which tombstones and markers the leader has removed. If the follower may have
    missed one of them, the result is False, and the caller must copy the whole log again.

    If `log` is empty, the result is True, and `source` is saved with the log. The follower may be
    interrupted while it copies the leader's log. The next call then uses the saved value to detect
    whether the leader has removed more in the meantime.
    """
    deletions = log.deletions
    if log.log_end_offset >= source.end_offset:
        deletions.note_no_deletions_missing_from(log.log_end_offset)
    # The log is not empty: it has batches or producer state.
    elif log.size_bytes or len(log.producers):
        return not is_outdated(log.log_end_offset, deletions.removed, source)
    else:
        deletions.inherit(source)
    return True


@dataclass(slots=True)
class CompactionContext:
    """What all replicas of a broker share to coordinate compaction.

    `recopied_log_count` counts the logs that were copied again because they may have missed
    tombstones or markers.
    """

    metadata: MetadataCache
    clock: Clock
    wait_ms_max: int
    recopied_log_count: int = 0
    request_damage_check: Callable[[Log], bool] = lambda _: True
    """Returns whether the log was recently checked for damage. If not, starts a check."""

    def problems(self, replicas: Iterable[tuple[str, ReplicaCompaction]]) -> Iterator[Problem]:
        """Warn of topics that keep expired tombstones or markers until a follower has compacted.

        The warning begins once a tombstone or marker has been expired for half of `wait_ms_max`.
        """
        topics, brokers = set[str](), set[int]()
        before_ms = self.clock.timestamp_ms() - self.wait_ms_max // 2
        for topic, replica in replicas:
            if replica.waits_since_ms <= before_ms and (
                awaited := replica.followers_blocking_removal()
            ):
                topics.add(topic)
                brokers.update(awaited)
        if not topics:
            return
        otherwise = (
            "after ottla.compaction.replica.wait.max.ms they are removed, and an absent replica "
            "is copied anew when it returns"
        )
        state = self.metadata.state
        if down := {broker_id for broker_id in brokers if not state.is_active(broker_id)}:
            steps = start_or_remove_steps(state, down)
        else:
            # A replica that has just returned or was just added has not been compacted yet.
            text = f"look for failed compactions in the log of {broker_list_text(brokers)}"
            steps = [
                manual_step(Action.WAIT, "wait for the next compaction", node_ids=brokers),
                manual_step(Action.INVESTIGATE, text, node_ids=brokers).only_if("if this stays"),
                *broker_emptying_steps(state, brokers, "drain", "if they cannot be mended"),
            ]
        yield Problem.with_steps(
            ProblemKind.COMPACTION_WAITS,
            f"{named('topic', sorted(topics))} with expired tombstones or transaction markers "
            f"that wait for the compaction on broker {', '.join(map(str, sorted(brokers)))}",
            *steps,
            manual_step(Action.WAIT, otherwise).only_if("if you do nothing"),
        )


class ReplicaCompaction:
    """Exchanges one replica's compaction progress with the other replicas.

    `TombstoneRemovalLimits` state below which offset a replica may remove deletions. With
    KEEP_ALL_TOMBSTONES it removes none. `feed` has the leader's subscribed followers.
    """

    __slots__ = (
        "_awaited",
        "_context",
        "_copying",
        "_feed",
        "_limits",
        "_machine",
        "_reported",
        "_reports",
        "_send",
        "waits_since_ms",
    )

    def __init__(
        self, machine: PartitionMachine, feed: ReplicaFeed, context: CompactionContext
    ) -> None:
        self._machine = machine
        self._feed = feed
        self._context = context
        self._copying: dict[int, tuple[int, int]] = {}
        """For each follower that is catching up: (next offset to send, when it was last seen)."""
        self.on_new_epoch()

    def on_new_epoch(self) -> None:
        self.waits_since_ms = NEVER
        self._awaited: tuple[int, ...] = ()
        self._reports: dict[int, CompactionProgressReport] = {}
        self._limits = KEEP_ALL_TOMBSTONES
        self._reported: CompactionProgressReport | None = None
        self._send: Callable[[CompactionProgressReport], None] | None = None

    def on_report(self, follower_id: int, report: CompactionProgressReport) -> None:
        self._reports[follower_id] = report

    def on_deletion_limits(
        self, limits: TombstoneRemovalLimits, send: Callable[[CompactionProgressReport], None]
    ) -> None:
        """On a follower, store the leader's `limits` on removing tombstones and markers.

        `exchange` later calls `send` to report this follower's compaction progress to the leader.
        """
        self._limits, self._send, self._reported = limits, send, None

    def followers_blocking_removal(self) -> tuple[int, ...]:
        """Return the followers that must compact before this leader can remove
        expired tombstones."""
        return self._awaited if self._machine.is_leader else ()

    def describe(
        self, log: Log, follower_id: int, position: int, *, has_lost_records: bool = False
    ) -> LeaderCompactionState | None:
        """Return which tombstones and markers compaction has removed from the leader's `log`.

        The result is sent to a follower that starts to replicate from offset `position`, so that it
        can check whether it has missed any. Return None if it cannot have missed one.

        `has_lost_records` means that the follower has undeleted records below the start of `log`.
        """
        removed, machine = log.deletions.removed, self._machine
        if removed.end_offset <= log.log_start_offset:
            return None
        info = self._context.metadata.state.partition(log.topic_id, log.partition)
        elr, last_known = (info.elr, info.last_known_elr) if info else ((), ())
        is_complete = follower_id in machine.maximal_isr or follower_id in elr
        if is_complete and position >= machine.high_watermark > log.log_start_offset:
            return None  # the follower has all committed records, so it missed no deletion
        must_keep_copy = is_complete or follower_id in last_known or has_lost_records
        may_be_outdated = log.log_start_offset < position < removed.end_offset
        may_have_damage = bool(log.damage.ranges) or (
            may_be_outdated and not self._context.request_damage_check(log)
        )
        return LeaderCompactionState(*removed, must_keep_copy, may_have_damage)

    def exchange(self, log: Log | None) -> TombstoneRemovalLimits:
        """Share compaction progress with the other replicas, and return the limits for `log`.

        A follower reports its progress to the leader. The leader computes the limits from all
        reports and sends them to the followers. The limits state below which offset expired
        tombstones and markers may be removed, and how far other replicas want the log compacted.
        """
        self._awaited = ()
        if log is None or not (log.config.compacts and log.health.usable):
            return KEEP_ALL_TOMBSTONES
        machine, timestamp_ms = self._machine, self._context.clock.timestamp_ms()
        pending = log.deletions.pending
        # The offset up to which this replica has expired deletions to remove.
        due_offset = min(pending.due_offset(timestamp_ms), log.rewrites.clean_offset)
        # The wall time at which the first remaining deletion expires.
        self.waits_since_ms = pending.first_horizon_ms
        own_report = _build_report(log, due_offset)
        if machine.is_leader:
            return self._exchange_as_leader(log, own_report, due_offset)
        if self._send is not None and own_report != self._reported:
            self._reported = own_report
            self._send(own_report)
        return self._limits

    def next_progress_exchange_ms(self, log: Log | None) -> int:
        """Return the wall time from which `exchange` must be repeated, even without
        another event."""
        if log is None or not (log.config.compacts and log.health.usable):
            return NEVER
        is_awaited = self._limits.wanted_offset > _build_report(log, 0).clean_offset
        if is_awaited or log.damage.ranges:
            return 0
        pending = log.deletions.pending
        return 0 if pending.expired_offset else pending.first_horizon_ms

    def _exchange_as_leader(
        self, log: Log, own_report: CompactionProgressReport, due_offset: int
    ) -> TombstoneRemovalLimits:
        reports = self._reports = {
            follower_id: self._reports.get(follower_id, CompactionProgressReport())
            for follower_id in self._machine.followers
        }
        self._awaited = tuple(
            follower_id for follower_id in reports if reports[follower_id].clean_offset < due_offset
        )
        limits = TombstoneRemovalLimits(
            removable_below_offset=min(
                report.clean_offset for report in (own_report, *reports.values())
            ),
            removable_if_overdue_offset=self._removable_offset_after_timeout(log),
            wanted_offset=max(report.wanted_offset for report in (own_report, *reports.values())),
            wait_ms_max=self._context.wait_ms_max,
        )
        self._limits = limits
        for subscription in self._feed.subscriptions:
            subscription.session.send_deletion_limits(subscription, limits)
        return limits

    def _removable_offset_after_timeout(self, log: Log) -> int:
        """The offset below which tombstones and markers may be removed when the wait times out.

        Replicas wait at most `wait_ms_max` for each other to compact. But a follower that is
        copying the log must start over if the leader removes a tombstone that it has not received.
        The result is therefore the next offset to send to the slowest such follower, or NEVER (no
        limit) if there is none.

        The result is 0 (remove nothing) until that follower has passed the offsets of all
        tombstones and markers that are already removed. Until then, `is_outdated` accepts the
        follower's log only if the leader has removed nothing since the copy began.
        """
        machine, timestamp_ms = self._machine, self._context.clock.timestamp_ms()
        for subscription in self._feed.subscriptions:
            self._copying[subscription.follower_id] = (subscription.position, timestamp_ms)
        oldest_ms = timestamp_ms - min(DISCONNECTED_FOLLOWER_WAIT_MS, self._context.wait_ms_max)
        self._copying = {
            follower_id: (position, seen_ms)
            for follower_id, (position, seen_ms) in self._copying.items()
            if follower_id in machine.followers
            and follower_id not in machine.isr
            and seen_ms >= oldest_ms
        }
        lowest = min((position for position, _ in self._copying.values()), default=NEVER)
        return lowest if lowest >= log.deletions.removed.end_offset else 0


def _build_report(log: Log, due_offset: int) -> CompactionProgressReport:
    if log.damage.ranges:
        # To repair this log, another replica must compact equally far but keep its deletions.
        return CompactionProgressReport(0, max(log.rewrites.compacted))
    if log.log_end_offset < log.deletions.removed.end_offset:
        # Still copying: if the leader removed a deletion, the copy would have to restart.
        return CompactionProgressReport()
    return CompactionProgressReport(
        max(log.rewrites.clean_offset, log.log_start_offset), due_offset
    )
