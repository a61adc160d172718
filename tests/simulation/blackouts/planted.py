"""Planted faults that each remove one part of rules 67 to 69."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from broker.replication.health.unproven_replicas import UnprovenReplicas
from broker.replication.state.probation import LeaderProbation
from controller.partitions import elections
from controller.partitions.longest_log import highest_epoch_and_end
from ottla.core.levels import Level
from storage.directories import marks, startup
from storage.log import sync_plan
from storage.segments.epochs import LeaderEpochCache
from tests.simulation.blackouts.settings import (
    AFTER_DELETION,
    AFTER_TWO_LEADERS,
    BLACKOUTS_FROM,
    CALM,
    Blackout,
    draw_blackouts,
)
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch

_forget_below = LeaderEpochCache.forget_below


def _planted(
    name: str,
    rule: str,
    patches: Callable[[], list[Patch]],
    blackout: Blackout,
    known_seed: int = 0,
    **settings: Any,
) -> Planted:
    """The runs repeat `blackout`, and have the default of each drawn fault that is not named."""
    return Planted(
        f"blackout: {name}",
        rule,
        patches,
        seeds=20,
        settings=lambda seed: replace(
            draw_blackouts(BLACKOUTS_FROM + 4 * seed), blackouts=(blackout,) * 3, **settings
        ),
        known_seed=known_seed,
    )


def _last_epoch_decides() -> list[Patch]:
    return [(elections, "longest_log", highest_epoch_and_end)]


def _emptied_log_has_no_epoch() -> list[Patch]:
    def forget_below(epochs: LeaderEpochCache, log_start_offset: int) -> None:
        _forget_below(epochs, log_start_offset + 1)

    return [(LeaderEpochCache, "forget_below", forget_below), *_last_epoch_decides()]


BLACKOUT_PLANTED = (
    _planted(
        "a round syncs nothing",
        "67: what counts is synced",
        lambda: [(sync_plan, "_open_targets", lambda *_: ())],
        Blackout(CALM),
    ),
    _planted(
        "a start replays no journal",
        "72: a replay restores what the journal has made durable",
        lambda: [(startup, "replay_journal", lambda *_: (True, set()))],
        Blackout(CALM),
    ),
    _planted(
        "the last epoch decides",
        "68: an outsider wins only if its log extends the best member's",
        _last_epoch_decides,
        Blackout(AFTER_TWO_LEADERS),
        unclean_mark_share=1.0,
    ),
    _planted(
        "an emptied log loses",
        "68: an emptied log beats a log that ends below its start",
        _emptied_log_has_no_epoch,
        Blackout(AFTER_DELETION),
        unclean_mark_share=1.0,
    ),
    _planted(
        "every cut is unclean",
        "69: a synced replica stays eligible after a power cut",
        lambda: [(marks, "is_marked_synced", lambda *_: False)],
        Blackout(CALM, has_absent_node=True),
    ),
    _planted(
        "a second cut ends the eligibility",
        "69: a mark stays valid across incarnations that were never unfenced",
        lambda: [(Level, "LASTING_MARKS", Level.LATEST + 1)],
        Blackout(CALM, is_cut_twice=True, has_absent_node=True),
        known_seed=3,
    ),
    _planted(
        "a dispute never ends",
        "69: a leader on probation hands over to a follower whose log extends its own",
        lambda: [(LeaderProbation, "should_hand_over_to", lambda *_: False)],
        Blackout(CALM, has_absent_node=True),
        produce_pause_s=0.01,
    ),
    _planted(
        "a lying disk is trusted",
        "69: a leader that was elected after a power cut is on probation",
        lambda: [(UnprovenReplicas, "_probation", lambda *_: None)],
        Blackout(CALM, has_absent_node=True),
        has_lying_disk=True,
    ),
)
