"""Applies a reassignment plan: starts the moves, shows their progress, and verifies the result.

A *move* is the reassignment of one partition, and its *target* is the list of replicas that the
partition should end up with. The command can be stopped at any time and run again. The cluster
continues the moves meanwhile, and the next run skips the moves that are done.

A `Copying` describes one move: its partition, the replicas that it adds, and the original ones.
"""

from __future__ import annotations

import time
from typing import Final

from ottla.cli.moves.cluster_layout import latest_sizes
from ottla.cli.moves.move_progress import MoveError, move_progress
from ottla.core.health.problems import named
from ottla.core.reassignment.progress import Copying, Measure
lazy from ottla.client.admin import Admin
lazy from ottla.core.reassignment.plan_file import Targets

POLL_SECONDS: Final = 0.5
LAST_LOOKS_MAX: Final = 10
"""The most polls after all moves have ended. A broker's first responses may still be outdated."""


def carry_out(admin: Admin, targets: Targets, rate: int | None) -> int:
    """Move partitions to their targets, wait for the end, and return the number of copied bytes.

    The progress goes to standard error. Raises MoveError if a partition ends up elsewhere.
    """
    copying = _pending_moves(admin, targets)
    admin.reassign(targets, rate=rate)
    moved_bytes = _wait_for_moves(admin, copying)
    _check_targets_reached(admin, targets)
    return moved_bytes


def _pending_moves(admin: Admin, targets: Targets) -> list[Copying]:
    """Return the partitions that are moving, or are not at their targets."""
    ongoing = {
        (reassignment.topic, reassignment.index): reassignment
        for reassignment in admin.list_reassignments()
    }
    copying = []
    for key, original in _current_replicas(admin, targets).items():
        if (reassignment := ongoing.get(key)) is not None:
            original = tuple(b for b in reassignment.replicas if b not in reassignment.adding)
        elif original == targets[key]:
            continue
        adding = tuple(b for b in targets[key] if b not in original)
        copying.append(Copying(*key, adding, original))
    return copying


def _current_replicas(admin: Admin, targets: Targets) -> Targets:
    """Return each partition's current replicas. Raises ProtocolError for an unknown topic."""
    topics = admin.describe_topics(sorted({topic for topic, _ in targets}))
    replicas = {(t.name, p.index): p.replicas for t in topics for p in t.partitions}
    return {key: replicas.get(key, ()) for key in targets}


def _check_targets_reached(admin: Admin, targets: Targets) -> None:
    """Raise MoveError unless the replicas equal the targets.

    A move also disappears from the list of reassignments if somebody cancels or replaces it. Its
    end therefore does not prove that it succeeded (SAFETY.md, rule 51).
    """
    for _ in range(LAST_LOOKS_MAX):
        replicas = _current_replicas(admin, targets)
        misplaced = [
            f"{key[0]}-{key[1]}" for key in sorted(targets) if replicas[key] != targets[key]
        ]
        if not misplaced:
            return
        time.sleep(POLL_SECONDS)
    raise MoveError(
        f"the replicas of {named('partition', misplaced)} differ from the plan: somebody has "
        "cancelled or replaced these moves"
    )


def _wait_for_moves(admin: Admin, copying: list[Copying]) -> int:
    """Show the progress until all moves have ended. Return the number of copied bytes.

    This also asks the controller why moves are delayed, and prints the reasons.
    """
    # A `Measure` tracks one move. `there` is its copied bytes, and `whole` its total bytes.
    measures = [Measure(move) for move in copying]
    keys = {move.key for move in copying}
    sizes: dict[int, dict[tuple[str, int], int]] = {}
    polls_left = LAST_LOOKS_MAX
    with move_progress() as display:
        while True:
            moving_keys = keys & {
                (reassignment.topic, reassignment.index)
                for reassignment in admin.list_reassignments()
            }
            live_ids = [b.broker_id for b in admin.describe_cluster().brokers if not b.fenced]
            responding_ids = latest_sizes(admin, live_ids, sizes)
            for measure in measures:
                measure.note(sizes, responding_ids, is_open=measure.copying.key in moving_keys)
            copied_bytes = sum(measure.there for measure in measures)
            total_bytes = sum(measure.whole for measure in measures)
            display.show(copied_bytes, total_bytes, len(keys) - len(moving_keys), len(keys))
            if not moving_keys:
                polls_left -= 1
                if polls_left == 0 or all(measure.is_measured for measure in measures):
                    return copied_bytes
            else:
                display.explain([admin.move_status().moves])
            time.sleep(POLL_SECONDS)
