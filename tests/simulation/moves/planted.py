"""Planted faults in the rules of moves."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from broker.control.move_rates import ReassignmentThrottles
from broker.repair.verifier import ReplicaRemovalVerifier
from controller.decisions import goal_commands, reassignment_commands
from controller.mover import operator_goals
from controller.mover.planning import PlanningRound
from controller.partitions import elections
from tests.simulation.moves.settings import MoveSettings
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch


def _completion_without_proof() -> list[Patch]:
    """A move ends once its target is in sync, as in Kafka."""
    real = elections.ElectionRules.of
    return [
        (elections.ElectionRules, "of", lambda *a: replace(real(*a), verifies_before_removal=False))
    ]


def _cancellation_without_proof() -> list[Patch]:
    real = reassignment_commands.with_reassignment

    def reassigned(before: Any, target: Any, electorate: Any, rules: Any, *rest: Any) -> Any:
        rules = replace(rules, verifies_before_removal=target != before.original_replicas)
        return real(before, target, electorate, rules, *rest)

    return [(reassignment_commands, "with_reassignment", reassigned)]


def _absent_replica_ignored() -> list[Patch]:
    real = ReplicaRemovalVerifier._replicas_needed_for_repair

    def needed(self: ReplicaRemovalVerifier, replica: Any, leaving: Any, offsets: Any) -> Any:
        return real(self, replica, [one for one in leaving if one in offsets], offsets)

    return [(ReplicaRemovalVerifier, "_replicas_needed_for_repair", needed)]


def _verifier_reads_nothing() -> list[Patch]:
    real = ReplicaRemovalVerifier._read
    return [
        (ReplicaRemovalVerifier, "_read", lambda *arguments: real(*arguments[:-1], end_offset=0))
    ]


def _reached_once_moves_begin() -> list[Patch]:
    real = goal_commands.unfinished_partitions

    def unfinished(*arguments: Any) -> Any:
        return [one for one in real(*arguments) if not one.is_reassigning]

    return [(one, "unfinished_partitions", unfinished) for one in (goal_commands, operator_goals)]


def _throttle_stays() -> list[Patch]:
    real = ReassignmentThrottles._note
    return [
        (ReassignmentThrottles, "_note", lambda self, one: one.copying_replicas and real(self, one))
    ]


def _full_receiver_stays() -> list[Patch]:
    """A goal does not plan again when the disk of a new replica cannot store it."""
    return [(PlanningRound, "_cannot_store", lambda *_: False)]


_PROGRESS = "a goal is blocked only if no safe move makes progress"
_PROOF = "50: a replica leaves only on proof"
_TRUTH = "51: a command reports what is, not what it asked for"
_RATE = "the throttle of a move ends with the move"


def _run(fault: str, *commands: str) -> MoveSettings:
    """One partition, with only this fault and these commands."""
    return MoveSettings(
        controllers=1,
        topics=("events",),
        partitions=1,
        trouble_s=3.0,
        recovery_s=10.0,
        weights={fault: 1.0},
        commands=commands,
    )


_LEAVES, _CANCELLED = _run("last copy leaves"), _run("last copy is cancelled")
_UNEQUAL_DISKS = replace(
    _run("clock jump"),
    brokers=5,
    partitions=2,
    disks=((400_000, 3_000),) * 5,
    last_goals=("drain",),
)


def _planted(
    name: str,
    rule: str,
    broken: Callable[[], list[Patch]],
    settings: MoveSettings,
    known_seed: int = 0,
) -> Planted:
    return Planted(f"moves: {name}", rule, broken, 10, lambda _: settings, known_seed)


MOVE_PLANTED = (
    _planted("completion without proof", _PROOF, _completion_without_proof, _LEAVES, known_seed=3),
    _planted("cancellation without proof", _PROOF, _cancellation_without_proof, _CANCELLED),
    _planted("absent replica ignored", _PROOF, _absent_replica_ignored, _LEAVES, known_seed=3),
    _planted("verifier reads nothing", _PROOF, _verifier_reads_nothing, _CANCELLED),
    _planted(
        "reached once moves begin",
        _TRUTH,
        _reached_once_moves_begin,
        _run("long stop", "drain"),
        known_seed=2,
    ),
    _planted("throttle stays", _RATE, _throttle_stays, _run("clock jump", "plan")),
    _planted("full receiver stays", _PROGRESS, _full_receiver_stays, _UNEQUAL_DISKS),
)
