"""The planted faults of share groups: at least one for each invariant and each fence."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from broker.shares.state.interfaces import DeliveryState
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch
from tests.simulation.settings import Settings
from tests.simulation.shares import planted_patches as patches
from tests.simulation.shares.settings import TOPIC, GroupSettings


def _under(*faults: str, **group: Any) -> Settings:
    """A short run with only these faults."""
    return Settings(
        controllers=1,
        topics=(TOPIC,),
        producers=("plain",),
        produce_pause_s=0.05,
        patience_s=(0.5,),
        trouble_s=6.0,
        recovery_s=30.0,
        restart_s=(0.05, 0.4),
        leader_imbalance_check_ms=500,
        weights=dict.fromkeys(faults, 1.0),
        share_group=GroupSettings(**group),
    )


_CALM = replace(_under("clock jump", record_locks=6), fault_pause_s=0.02)
_CRASHES = _under("crash", delivery_count_limit=5, prune_interval_ms=300, updates_per_snapshot=500)
_SLOW = _under("slow link", "calls lost")
_LATE = _under("calls repeated", "crash", updates_per_snapshot=0, echo_share=1.0)
_CUTS = _under("cut between two", "pause of a broker", "slow link", workers=6)
_RESETS = _under("calls repeated", reset_pause_s=0.4)

_ONE_STEP = "15: decide, append and replay are one step"
_ONE_LOCK = "27: no record is acquired by two members at once"
_DELIVERED = "28: a record is delivered until it is accepted, rejected or past its limit"
_COUNTS = "29: a delivery count never falls, and never exceeds the limit"
_STAYS = "30: a confirmed acknowledgement is stored, and its record does not come back"
_FENCED = "31: an outdated leader, state or request changes nothing"
_LETTERS = "32: ARCHIVING is stored first, then the dead letter, then ARCHIVED"


def _planted(
    name: str, rule: str, broken: Callable[[], list[Patch]], settings: Settings, seeds: int = 10
) -> Planted:
    return Planted(f"share: {name}", rule, broken, seeds, lambda _: settings)


SHARE_PLANTED = (
    _planted("pause before the append", _ONE_STEP, patches.pause_before_the_append, _CALM),
    _planted("pause lets steps overlap", _ONE_STEP, patches.steps_overlap, _LATE),
    _planted("locked records delivered", _ONE_LOCK, patches.locked_records_delivered, _CALM),
    _planted("renewal ignored", _ONE_LOCK, patches.renewal_ignored, _CALM),
    _planted("owner not checked", _ONE_LOCK, patches.owner_not_checked, _CALM),
    _planted("locks unlimited", "27: the locks have a limit", patches.locks_unlimited, _CALM),
    _planted("locks never expire", _DELIVERED, patches.locks_never_expire, _CALM, 20),
    _planted("start passes locks", _DELIVERED, patches.start_passes_locked_records, _CALM),
    _planted("start not stored", _DELIVERED, patches.delivered_before_start_is_stored, _CALM),
    _planted("given up too early", _DELIVERED, partial(patches.limit_changed, -1), _CALM),
    _planted("given up too late", _COUNTS, partial(patches.limit_changed, 1), _CALM),
    _planted(
        "counts not loaded", _COUNTS, partial(patches.not_loaded, DeliveryState.AVAILABLE), _CRASHES
    ),
    _planted(
        "accepts not loaded",
        _STAYS,
        partial(patches.not_loaded, DeliveryState.ACKNOWLEDGED),
        _CRASHES,
    ),
    _planted("write not awaited", _STAYS, patches.confirmed_before_the_write, _SLOW),
    _planted("commit not awaited", _STAYS, patches.confirmed_before_the_commit, _SLOW),
    _planted("failed write confirmed", _STAYS, patches.failed_write_confirmed, _CUTS, 20),
    _planted("last write wins", _STAYS, patches.last_write_wins, _LATE),
    _planted("pruned without snapshots", _STAYS, patches.pruned_without_snapshots, _CRASHES, 20),
    _planted("old leader reads", _FENCED, patches.old_leader_reads, _LATE, 40),
    _planted("old leader writes", _FENCED, patches.old_leader_writes, _LATE),
    _planted("old state epoch writes", _FENCED, patches.old_state_epoch_writes, _RESETS, 40),
    _planted("unread state written", _FENCED, patches.unread_state_written, _RESETS),
    _planted(
        "late reset applied", _FENCED, partial(patches.initialized_again, is_late=True), _RESETS, 40
    ),
    _planted(
        "repeated reset applied",
        _FENCED,
        partial(patches.initialized_again, is_late=False),
        _RESETS,
        20,
    ),
    _planted("cached state trusted", _FENCED, patches.cached_state_trusted, _RESETS),
    _planted("session epoch ignored", _FENCED, patches.session_epoch_ignored, _LATE),
    _planted("dead letter not awaited", _LETTERS, patches.dead_letter_not_awaited, _SLOW),
    _planted("letter from a fast clock", _LETTERS, patches.senders_clock_counts, _CALM),
    _planted("dead letter too early", _LETTERS, patches.dead_letter_before_the_state, _SLOW, 40),
)
