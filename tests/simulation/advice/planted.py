"""Planted faults of rule 63: wrong advice, each with a story in which the operator must fail."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

from ottla.core.health.steps import Action, Step, command_step, split_alternatives
from ottla.tools.local.findings import Finding, FindingKind
from tests.advice.case import Setup
from tests.simulation.advice.stories import Story

Change = Callable[[tuple[Step, ...]], list[Step]]


@dataclass(frozen=True, slots=True)
class PlantedAdvice:
    """`change` rewrites the steps of each finding of one kind. `symptom` matches the failure."""

    kind: FindingKind
    change: Change
    story: Story
    symptom: str

    def planted(self) -> Any:
        real = Finding.with_steps

        def with_steps(kind: FindingKind, problem: str, *steps: Step, **named: Any) -> Finding:
            return real(
                kind, problem, *(self.change(steps) if kind == self.kind else steps), **named
            )

        return mock.patch.object(Finding, "with_steps", with_steps)


def _last_resort_first(steps: tuple[Step, ...]) -> list[Step]:
    return [step.only_if("") for step in split_alternatives(steps)[-1]]


def _remove_another_voter(steps: tuple[Step, ...]) -> list[Step]:
    other_id = min({101, 102, 103} - {*steps[0].node_ids})
    return [command_step("run {}", "quorum", "remove-voter", other_id)]


def _lower_replication_factor(steps: tuple[Step, ...]) -> list[Step]:
    """The plan is in the current folder, which is a temporary one."""
    partition = {"topic": "orders", "partition": 0, "replicas": [1, 2]}
    Path("plan.json").write_text(json.dumps({"version": 1, "partitions": [partition]}))
    return [command_step("run {}", "reassign", "apply", "plan.json"), *steps]


def _without_commands(steps: tuple[Step, ...]) -> list[Step]:
    return [step for step in steps if step.action != Action.RUN]


def _with_placeholder(steps: tuple[Step, ...]) -> list[Step]:
    return [command_step("run {}", "broker", "remove", "ID")]


def _without_effect(steps: tuple[Step, ...]) -> list[Step]:
    return [command_step("run {}", "config", "unset", "retention.ms", "--topic", "orders")]


def _story(fault: str, **setup: Any) -> Story:
    return Story(0, Setup(combined=False, **setup), [fault], has_invariants=False)


_LAST_REPLICA_CRASHES = _story("last_in_sync_replica_crashes")
_BROKER_IS_GONE = _story("broker_is_gone", brokers=4)
_THROTTLE_IS_LEFT = _story("throttle_is_left")

PLANTED = {
    "unclean election before a start": PlantedAdvice(
        FindingKind.BROKER_DOWN,
        lambda _: [command_step("run {}", "leader", "elect", "--unclean", "--topic", "ledger3")],
        _LAST_REPLICA_CRASHES,
        "a needless loss: .* lacks 10 acknowledged records",
    ),
    "broker removed before a start": PlantedAdvice(
        FindingKind.BROKER_DOWN,
        _last_resort_first,
        _story("broker_crashes", brokers=4),
        "a broker that can return is removed",
    ),
    "healthy voter removed": PlantedAdvice(
        FindingKind.VOTER_SILENT,
        _remove_another_voter,
        _story("controller_is_gone", controllers=3),
        "the healthy voters .* are removed",
    ),
    "healthy replica removed": PlantedAdvice(
        FindingKind.LEFTOVER_THROTTLE,
        _lower_replication_factor,
        _THROTTLE_IS_LEFT,
        "a healthy replica of .* is removed",
    ),
    "placeholder in a command": PlantedAdvice(
        FindingKind.BROKER_DOWN, _with_placeholder, _BROKER_IS_GONE, "a step is refused"
    ),
    "command without an effect": PlantedAdvice(
        FindingKind.LEFTOVER_THROTTLE, _without_effect, _THROTTLE_IS_LEFT, "the advice is a circle"
    ),
    "no step for a lost machine": PlantedAdvice(
        FindingKind.BROKER_DOWN, _without_commands, _BROKER_IS_GONE, "no possible step leads out"
    ),
}
