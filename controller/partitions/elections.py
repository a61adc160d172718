"""Elections: leader, ISR and eligible leader replicas of one partition when brokers join or fail.

Pure. `elect` tries the steps below in order, and the first step that finds a leader decides.
`_choose_leader` implements this election order, with one function for each step.

    1. the current leader, if it remains in sync     (or the preferred one, if asked for)
    2. the first member of the ISR, in the order of the replicas
    3. the first live eligible leader replica (ELR)  the ISR is empty from here on
    4. the first live replica with its directories   only with unclean.leader.election.enable
    5. the live replica with the longest log         ISR and ELR are empty, every last-known member
                                                     has reported, and their directories are there
    6. the live replica that loses least             only if an operator accepts the loss
    7. nobody

ELR (KIP-966): while fewer than min(min.insync.replicas, |replicas|) members are in sync, the high
watermark stops advancing. A member that was in sync at that moment has all committed records. It
stays eligible until its broker may have lost data. Members that may have lost data are
*last-known*. If only such members remain, the replicas report their logs, and longest_log.py
chooses among them (SAFETY.md, rules 2 and 68).

A last-known member that restarts without its log directory is treated as still absent, because the
disk may only be unmounted (rule 21). Step 5 proceeds anyway if exactly one member is in that state
and others have returned. A single replaced disk therefore needs no action by an operator. A member
that reports an unreadable log is treated like one without its directory.

After steps 4 and 6, and after step 5 without a member's log, no replica may know where the lost log
ended. The new leader then reports its own log end, and continues at the partition's *resume offset*
(rule 66).

Steps 1 to 4 skip a *demoted* broker if they have another choice (demotion.py).

A replica that its broker cannot serve (*offline*) is never elected. A replica whose disk is *full*
leaves the ISR, and so gives up the leadership, as soon as another member has space. If no member
has space, it stays and serves what it has (rule 9).

A reassignment ends in the command that brings its last replica into the ISR. From
`metadata.version` 29 on, a reassignment that removes replicas also waits until a remaining replica
has verified that it has their committed records (decisions/removal_commands.py). The leader epoch
rises whenever a replica is removed. Otherwise a replica could be removed and added again without
the leader noticing it, since a leader that receives a snapshot of the metadata does not see the
intermediate changes. The leader would then count the replica with the position that it had before
its log was deleted.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from controller.metadata.rules import finalized_level
from controller.metadata.state import (
    BrokerRegistration,
    ClusterState,
    LogEnd,
    MoveReason,
    PartitionMetadata,
)
from controller.partitions.demotion import demoted_brokers, possible_leaders, preferred_leader
from controller.partitions.longest_log import highest_epoch_and_end, longest_log
from ottla.core.levels import Level

NO_BROKERS: Final[frozenset[int]] = frozenset()
LOST_OFFSETS_MAX: Final = 10_000_000_000
"""The most offsets by which a lost log is assumed to have been longer than all known logs."""


@dataclass(frozen=True, slots=True)
class ElectionBrokers:
    """The brokers as they will be once the command is applied. They are the *electorate*: their
    state determines which replicas may lead.
    """

    brokers: Mapping[int, BrokerRegistration]
    demoted: frozenset[int] = NO_BROKERS

    @classmethod
    def of(cls, state: ClusterState, *changed: BrokerRegistration) -> ElectionBrokers:
        """Return the brokers of `state`, with those in `changed` replaced."""
        demoted = demoted_brokers(state)
        if not changed:
            return cls(state.brokers, demoted)
        return cls({**state.brokers, **{broker.broker_id: broker for broker in changed}}, demoted)

    def is_active(self, broker_id: int) -> bool:
        broker = self.brokers.get(broker_id)
        return broker is not None and broker.active

    def is_current(self, end: LogEnd) -> bool:
        """Return whether a reported log end comes from the broker's current process, and that
        broker is live.
        """
        broker = self.brokers.get(end.broker_id)
        return broker is not None and broker.active and broker.broker_epoch == end.broker_epoch


@dataclass(frozen=True, slots=True)
class UnavailableReplicas:
    """Replicas of a partition that cannot serve (offline) or take no appends (full)."""

    offline: tuple[int, ...]
    full: tuple[int, ...]

    @classmethod
    def of(cls, partition: PartitionMetadata) -> UnavailableReplicas:
        return cls(partition.offline_replicas, partition.full_replicas)

    def without(self, broker_id: int) -> UnavailableReplicas:
        """Return a copy without this broker's replica."""
        return UnavailableReplicas(
            tuple(r for r in self.offline if r != broker_id),
            tuple(r for r in self.full if r != broker_id),
        )


@dataclass(frozen=True, slots=True)
class ElectionRules:
    """The settings of a topic that affect elections, and the behaviors that depend on the cluster's
    *level*, its `metadata.version`.
    """

    min_insync_replicas: int | None
    unclean_allowed: bool
    tracks_unmatched_replicas: bool = True
    """Whether partitions have `unmatched_replicas`: from level 27 on.

    These replicas have not been in sync since an election that may have lost records.
    """
    tracks_last_leader: bool = True
    """Whether partitions have `last_leader_id`: from level 29 on."""
    verifies_before_removal: bool = True
    """Whether a replica is removed only after another is verified, as from level 29 on."""
    moves_in_steps: bool = True
    """Whether a move waits only for the replicas that it adds: from level 30 on."""
    compares_histories: bool = True
    """Whether the election of the longest log follows rule 68 of SAFETY.md: from level 32 on."""
    skips_lost_offsets: bool = True
    """Whether an election that may lose records leads to a resume offset: from level 32 on."""
    loss_accepted: bool = False
    """Whether an operator has accepted a loss of records. Only an operator's command sets it, from
    level 27 on.
    """

    @classmethod
    def of(cls, state: ClusterState, topic_name: str) -> ElectionRules:
        return cls(
            state.min_insync_replicas(topic_name),
            state.unclean_election_allowed(topic_name),
            tracks_unmatched_replicas=finalized_level(state) >= Level.UNMATCHED_REPLICAS,
            tracks_last_leader=finalized_level(state) >= Level.LAST_LEADER,
            verifies_before_removal=finalized_level(state) >= Level.PROOFS,
            moves_in_steps=finalized_level(state) >= Level.MOVES_IN_STEPS,
            compares_histories=finalized_level(state) >= Level.EPOCH_HISTORIES,
            skips_lost_offsets=finalized_level(state) >= Level.RESUME_OFFSETS,
        )


def elect(
    partition: PartitionMetadata,
    electorate: ElectionBrokers,
    rules: ElectionRules,
    *,
    lost_data: frozenset[int] = NO_BROKERS,
    prefer_first: bool = False,
    unable: UnavailableReplicas | None = None,
) -> PartitionMetadata:
    """Return the partition after an election among `electorate`, or the same object if nothing
    changes.

    The members in `lost_data` may have lost data, so they are neither in sync nor eligible. With
    `prefer_first`, the preferred leader leads if it is in sync. `unable` has the replicas that
    cannot serve from this command on. If it is None, they stay the same.
    """
    if unable is None:
        unable = UnavailableReplicas.of(partition)
    candidates = Candidates.of(partition, electorate, unable, lost_data)
    elected = _choose_leader(candidates, rules, prefer_first=prefer_first)
    elr, last_known = (
        ((), ())
        if elected.may_lack_records
        else _eligible_and_last_known(partition, elected.isr, rules, lost_data)
    )
    needs_log_ends = not elected.isr and not elr
    unmatched = partition.unmatched_replicas
    may_lose_records = elected.may_lack_records and not elected.has_longest_log
    if may_lose_records and rules.tracks_unmatched_replicas:
        unmatched = partition.replicas
    changed = replace(
        partition,
        isr=elected.isr,
        leader_id=elected.leader_id,
        leader_epoch=partition.leader_epoch + (elected.leader_id != partition.leader_id),
        elr=elr,
        last_known_elr=last_known,
        outsiders=tuple(r for r in partition.outsiders if r in last_known),
        log_ends=tuple(
            e for e in partition.log_ends if needs_log_ends and e.broker_id not in lost_data
        ),
        offline_replicas=unable.offline,
        full_replicas=unable.full,
        former_directories=tuple(
            directory
            for directory in partition.former_directories
            if directory.broker_id not in elected.isr
        ),
        unmatched_replicas=tuple(r for r in unmatched if r not in elected.isr),
        last_leader_id=_last_leader(partition, elected, rules),
    )
    if may_lose_records and rules.skips_lost_offsets:
        known_ends = [partition.resume_offset, *(end.log_end_offset for end in partition.log_ends)]
        changed = replace(changed, resume_offset=max(known_ends), awaits_resume_offset=True)
    if changed == partition:
        return partition
    return bump_epochs(partition, maybe_complete_reassignment(changed, electorate, rules))


def _last_leader(
    partition: PartitionMetadata, elected: ElectionResult, rules: ElectionRules
) -> int | None:
    """Return the most recent leader of a partition that is left without one, or else None."""
    if elected.leader_id is not None or not rules.tracks_last_leader:
        return None
    last = partition.last_leader_id if partition.leader_id is None else partition.leader_id
    return last if last in partition.replicas else None


# ---- the election order


class Candidates(NamedTuple):
    """The replicas of a partition, grouped as the steps of the election need them."""

    partition: PartitionMetadata
    in_sync: tuple[int, ...]
    """The members of the ISR that stay in it after this election."""
    complete_replicas: frozenset[int]
    """Members of ISR and ELR that lost nothing: each has all committed records, live or not."""
    available: tuple[int, ...]
    """Live replicas that can serve, those with free space first."""
    log_ends: tuple[LogEnd, ...]
    """The reported log ends of the live replicas that can serve, and have lost no data since their
    report.
    """
    unreadable: frozenset[int]
    """Live replicas that have reported that they cannot open their logs."""
    demoted: frozenset[int]

    @classmethod
    def of(
        cls,
        partition: PartitionMetadata,
        electorate: ElectionBrokers,
        unable: UnavailableReplicas,
        lost_data: frozenset[int],
    ) -> Candidates:
        able = [
            r for r in partition.replicas if r not in unable.offline and electorate.is_active(r)
        ]
        # Demoted brokers come last.
        able.sort(key=electorate.demoted.__contains__)
        with_space = [r for r in able if r not in unable.full]
        in_sync = tuple(r for r in partition.isr if r in able and r not in lost_data)
        reports = [end for end in partition.log_ends if electorate.is_current(end)]
        unreadable = frozenset(end.broker_id for end in reports if end.is_unreadable)
        without_log = lost_data.union(unable.offline, unreadable)
        return cls(
            partition,
            in_sync=tuple(r for r in in_sync if r in with_space) or in_sync,
            complete_replicas=frozenset((*partition.isr, *partition.elr)) - lost_data,
            available=(*with_space, *(r for r in able if r in unable.full)),
            log_ends=tuple(end for end in reports if end.broker_id not in without_log),
            unreadable=unreadable,
            demoted=electorate.demoted,
        )


class ElectionResult(NamedTuple):
    """The outcome of an election step.

    The log of a leader that may lack committed records replaces all other logs, so no other replica
    stays eligible or last-known.
    """

    leader_id: int | None
    isr: tuple[int, ...]
    may_lack_records: bool = False
    has_longest_log: bool = False
    """Whether it is certain that no last-known member has a longer log on any disk."""


NO_LEADER: Final = ElectionResult(None, ())


def _choose_leader(
    candidates: Candidates, rules: ElectionRules, *, prefer_first: bool
) -> ElectionResult:
    """Try the election steps in the order of the module's docstring, and return the first leader
    found.
    """
    return (
        _elect_current_leader(candidates, prefer_first=prefer_first)
        or _elect_first_in_sync(candidates)
        or _elect_first_eligible(candidates)
        or _elect_first_live(candidates, rules)
        or _elect_longest_log(candidates, rules)
        or _elect_with_least_loss(candidates, rules)
        or NO_LEADER
    )


def _elect_current_leader(candidates: Candidates, *, prefer_first: bool) -> ElectionResult | None:
    partition, in_sync = candidates.partition, candidates.in_sync
    if prefer_first and (preferred := preferred_leader(partition, candidates.demoted)) in in_sync:
        return ElectionResult(preferred, in_sync)
    if partition.leader_id in possible_leaders(in_sync, candidates.demoted):
        return ElectionResult(partition.leader_id, in_sync)
    return None


def _elect_first_in_sync(candidates: Candidates) -> ElectionResult | None:
    for replica in candidates.partition.replicas:
        if replica in possible_leaders(candidates.in_sync, candidates.demoted):
            return ElectionResult(replica, candidates.in_sync)
    return None


def _elect_first_eligible(candidates: Candidates) -> ElectionResult | None:
    for replica in candidates.available:
        if replica in candidates.complete_replicas:
            return ElectionResult(replica, (replica,))
    return None


def _elect_first_live(candidates: Candidates, rules: ElectionRules) -> ElectionResult | None:
    if rules.unclean_allowed:
        for replica in candidates.available:
            if replica not in candidates.partition.replicas_missing_directory:
                return ElectionResult(replica, (replica,), may_lack_records=True)
    return None


def _elect_longest_log(candidates: Candidates, rules: ElectionRules) -> ElectionResult | None:
    """Elect the replica with the longest log, once all last-known members have reported."""
    partition, log_ends = candidates.partition, candidates.log_ends
    if candidates.complete_replicas or not partition.last_known_elr:
        return None
    reported = candidates.unreadable.union(end.broker_id for end in log_ends)
    if not reported.issuperset(partition.last_known_elr):
        return None
    without_log = partition.replicas_missing_directory | candidates.unreadable
    if awaits_log_ends(partition) and _awaited_last_known_elr(partition, without_log):
        return None
    longest = _replica_with_longest_log(candidates, rules)
    is_sure = without_log.isdisjoint(partition.last_known_elr)
    return ElectionResult(longest, (longest,), may_lack_records=True, has_longest_log=is_sure)


def _elect_with_least_loss(candidates: Candidates, rules: ElectionRules) -> ElectionResult | None:
    """Elect the best live replica, if an operator has accepted the loss of records (step 6)."""
    if not rules.loss_accepted or not candidates.available:
        return None
    if candidates.log_ends:
        best = _replica_with_longest_log(candidates, rules)
    else:
        best = min(
            candidates.available, key=lambda r: r in candidates.partition.replicas_missing_directory
        )
    return ElectionResult(best, (best,), may_lack_records=True)


def _replica_with_longest_log(candidates: Candidates, rules: ElectionRules) -> int:
    choose = longest_log if rules.compares_histories else highest_epoch_and_end
    return choose(candidates.partition, candidates.log_ends).broker_id


# ---- other changes of a partition


def with_isr(
    partition: PartitionMetadata, isr: Iterable[int], rules: ElectionRules
) -> PartitionMetadata:
    """Return the partition with the ISR that its leader has proposed.

    The caller has validated the proposal. The leader does not change.
    """
    members = frozenset(isr)
    ordered = tuple(r for r in partition.replicas if r in members)
    elr, last_known = _eligible_and_last_known(partition, ordered, rules)
    return replace(
        partition,
        isr=ordered,
        elr=elr,
        last_known_elr=last_known,
        partition_epoch=partition.partition_epoch + 1,
        former_directories=tuple(
            directory
            for directory in partition.former_directories
            if directory.broker_id not in members
        ),
        unmatched_replicas=tuple(r for r in partition.unmatched_replicas if r not in members),
    )


def bump_epochs(before: PartitionMetadata, after: PartitionMetadata) -> PartitionMetadata:
    """Return `after` with the epochs that directly follow those of `before`.

    Each epoch rises by at most one, however many steps led to `after`.
    """
    leader_epoch = before.leader_epoch + (after.leader_epoch > before.leader_epoch)
    partition_epoch = before.partition_epoch + 1
    if (after.leader_epoch, after.partition_epoch) == (leader_epoch, partition_epoch):
        return after
    return replace(after, leader_epoch=leader_epoch, partition_epoch=partition_epoch)


def maybe_complete_reassignment(
    partition: PartitionMetadata, electorate: ElectionBrokers, rules: ElectionRules
) -> PartitionMetadata:
    """End the reassignment if the added replicas are in sync.

    Below `metadata.version` 30, all target replicas must be in sync. The completion is part of the
    same change that brought the replicas in sync, so the caller must apply `bump_epochs` to the
    result.
    """
    if not partition.is_reassigning or partition.copying_replicas:
        return partition
    if not rules.moves_in_steps and not partition.is_target_in_sync:
        return partition
    if partition.removing_replicas and rules.verifies_before_removal:
        return partition
    return with_replicas(partition, partition.target_replicas, (), (), electorate, rules)


def with_replicas(
    partition: PartitionMetadata,
    replicas: tuple[int, ...],
    adding: tuple[int, ...],
    removing: tuple[int, ...],
    electorate: ElectionBrokers,
    rules: ElectionRules,
) -> PartitionMetadata:
    """Return the partition with a new set of replicas, and with a leader among them.

    The caller must apply `bump_epochs` to the result.
    """
    order = partition.original_order if adding or removing else ()
    changed = replace(
        partition,
        replicas=replicas,
        original_order=tuple(r for r in order if r in replicas),
        adding_replicas=adding,
        removing_replicas=removing,
        move_reason=partition.move_reason if adding or removing else MoveReason.NONE,
        move_rate=partition.move_rate if set(adding).difference(removing) else None,
        given_up_replicas=tuple(r for r in partition.given_up_replicas if r not in replicas),
        last_known_elr=tuple(r for r in partition.last_known_elr if r in replicas),
        log_ends=tuple(e for e in partition.log_ends if e.broker_id in replicas),
        former_directories=tuple(
            directory
            for directory in partition.former_directories
            if directory.broker_id in replicas
        ),
        unmatched_replicas=tuple(r for r in partition.unmatched_replicas if r in replicas),
    )
    unable = UnavailableReplicas.of(partition)
    elected = elect(
        changed,
        electorate,
        rules,
        unable=UnavailableReplicas(
            tuple(r for r in replicas if r in unable.offline),
            tuple(r for r in replicas if r in unable.full),
        ),
    )
    leader_epoch = elected.leader_epoch
    if leader_epoch == partition.leader_epoch and not set(replicas).issuperset(partition.replicas):
        leader_epoch += 1
    return replace(elected, leader_epoch=leader_epoch)


def with_log_end(
    partition: PartitionMetadata, end: LogEnd, electorate: ElectionBrokers, rules: ElectionRules
) -> PartitionMetadata:
    """Store where the log of a replica ends. If this was the last missing report, elect a
    leader."""
    others = tuple(e for e in partition.log_ends if e.broker_id != end.broker_id)
    if (*others, end) == partition.log_ends:
        return partition
    reported = replace(partition, log_ends=(*others, end))
    elected = elect(reported, electorate, rules)
    if elected is not reported:
        return elected
    return replace(reported, partition_epoch=partition.partition_epoch + 1)


def with_resume_offset(
    partition: PartitionMetadata, leader_end_offset: int, *, is_exempt: bool
) -> PartitionMetadata:
    """Store the offset at which a leader continues after an election that may have lost records.

    Internal topics are exempt, because no group reads them. So are mirrors, whose offsets are the
    source's.
    """
    known_end = max(partition.resume_offset, leader_end_offset)
    return replace(
        partition,
        resume_offset=0 if is_exempt else known_end + LOST_OFFSETS_MAX,
        awaits_resume_offset=False,
        partition_epoch=partition.partition_epoch + 1,
    )


def awaits_log_ends(partition: PartitionMetadata) -> bool:
    """Return whether no replica may lead until the last-known members have reported their
    log ends.
    """
    return not partition.isr and not partition.elr and bool(partition.last_known_elr)


def awaited_directories(partition: PartitionMetadata) -> list[int]:
    """Return the brokers for whose missing log directories a partition without a leader waits."""
    if not partition.former_directories or not awaits_log_ends(partition):
        return []
    return _awaited_last_known_elr(partition, partition.replicas_missing_directory)


def _awaited_last_known_elr(partition: PartitionMetadata, without_log: frozenset[int]) -> list[int]:
    """Return the last-known members among `without_log`, unless election step 5 tolerates them."""
    missing = [r for r in partition.last_known_elr if r in without_log]
    # Step 5 tolerates exactly one missing log, if there are other last-known members.
    return [] if len(missing) == 1 < len(partition.last_known_elr) else missing


def _eligible_and_last_known(
    partition: PartitionMetadata,
    isr: tuple[int, ...],
    rules: ElectionRules,
    lost_data: frozenset[int] = NO_BROKERS,
) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return (ELR, last-known members) for the new `isr`. Both are empty once enough replicas are
    in sync.
    """
    if len(isr) >= partition.required_in_sync(rules.min_insync_replicas):
        return (), ()
    previously_eligible = {*partition.isr, *partition.elr}
    outside_isr = [r for r in partition.replicas if r not in isr]
    elr = tuple(r for r in outside_isr if r in previously_eligible and r not in lost_data)
    last_known = previously_eligible.union(partition.last_known_elr).difference(elr)
    return elr, tuple(r for r in outside_isr if r in last_known)
