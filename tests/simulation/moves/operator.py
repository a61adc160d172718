"""An operator who sends commands at random, and waits for none of them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from broker.control.client import ControllerClient
from controller.metadata.goals import GoalKind
from controller.metadata.state import ALL_BROKERS, BROKER, PartitionMetadata
from ottla.core.configs.broker_configs import HEALING_PAUSED
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.text.typed_json import as_json
from ottla.protocol.calls.moves import Action, Arguments, Assignment, Goal

if TYPE_CHECKING:
    from tests.simulation.moves.world import MoveWorld

CALL_MS = 3_000
RATES = (None, None, 3_000, 20_000)
"""In bytes per second. The producer of a partition writes about 1,000."""
FACTORS = (1, 2, 2, 3, 3, 4)


class Operator:
    """Every response is allowed. The oracle checks what the commands do."""

    def __init__(self, world: MoveWorld) -> None:
        self._world = world
        self._client = world.new_client("operator")
        self._chance = world.random()
        self.running: set[asyncio.Task[Any]] = set()
        self._commands = {
            **{kind: partial(self._broker_goal, kind) for kind in ("drain", "fill", "remove")},
            "rebalance": partial(self.state_goals, Goal("rebalance")),
            "factor": self._factor,
            "plan": self._plan,
            "reassign": lambda: self.reassign(self._partition(), self._target()),
            "cancel": self._cancel,
            "pause": self._pause,
            "unregister": self._unregister,
            "give up": self._give_up_any,
        }

    def start(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = self._client.process.spawn(work)
        self.running.add(task)
        task.add_done_callback(self.running.remove)
        task.add_done_callback(lambda _: task.cancelled() or task.result())
        return task

    async def run(self) -> None:
        world, settings = self._world, self._world.settings
        while world.troubled and settings.commands:
            kind = self._chance.choice(settings.commands)
            world.faults[f"command: {kind}"] += 1
            self.start(self._commands[kind]())
            self.stop_removed_brokers()
            await asyncio.sleep(self._chance.expovariate(1 / settings.command_pause_s))

    def stop_removed_brokers(self) -> None:
        """The world starts each of them again, and it then registers as a new broker."""
        state = self._world.oracle.state
        used = {broker_id for one in state.partitions() for broker_id in one.replicas}
        for goal in state.active_goals():
            if goal.kind is GoalKind.REMOVE and goal.broker_id not in used:
                node = self._world.brokers[goal.broker_id]
                if node.serving and node.process.running:
                    node.stop()

    # ---- calls

    async def _send(self, text: str, work: Callable[[ControllerClient], Awaitable[Any]]) -> Any:
        """Return the result, an error code, or None without a response."""
        live = [one.host.name for one in self._world.brokers.values() if one.process.running]
        host = self._chance.choice(live or self._client.brokers)
        result = await self._client.call(host, "administer", work, 2 * CALL_MS / 1000)
        self._world.note("operator", "%s: %r", text, result)
        return result

    async def call(self, action: Action, *, is_trial: bool = False, **arguments: Any) -> Any:
        """Return the mover's result as JSON has it, or None after an error."""
        text = json.dumps(Arguments(**arguments), default=as_json)
        result = await self._send(
            f"{action} {arguments}",
            lambda client: client.voters.call_replica_mover(
                action, text, validate_only=is_trial, timeout_ms=CALL_MS
            ),
        )
        return json.loads(result) if isinstance(result, str) else None

    async def state_goals(self, *goals: Goal) -> Any:
        return await self.call(Action.SET_GOALS, goals=goals, rate=self._chance.choice(RATES))

    async def reassign(self, partition: PartitionMetadata, target: Sequence[int] | None) -> None:
        """Through Kafka's API. None cancels the move."""
        if (topic := self._world.oracle.state.topics.get(partition.topic_id)) is None:
            return
        targets = {(topic.name, partition.index): target}
        await self._send(
            f"reassign {targets}",
            lambda client: client.partitions.reassign(
                targets, replication_factor_may_change=True, timeout_ms=CALL_MS
            ),
        )

    async def elect_unclean(self, partition: PartitionMetadata) -> None:
        """Only if no live replica lacks a record."""
        world, key = self._world, (partition.topic_id, partition.index)
        ledger, one = world.ledger.partitions[key], world.oracle.state.partition(*key)
        live = [ledger.replica(b) for b in one.replicas if world.brokers[b].process.alive]
        if one.leader_id is not None or any(
            r.lost or r.matched < ledger.committed_end for r in live
        ):
            return
        names = [(world.oracle.state.topics[one.topic_id].name, one.index)]
        await self._send(
            f"elect {names}",
            lambda client: client.partitions.elect_leaders(names, unclean=True, timeout_ms=CALL_MS),
        )
        world.counts["unmatched replicas"] += len(
            world.oracle.state.partition(*key).unmatched_replicas
        )

    # ---- commands

    def _partition(self) -> PartitionMetadata:
        return self._chance.choice([*self._world.oracle.state.partitions()])

    def _target(self) -> tuple[int, ...]:
        return tuple(self._chance.sample([*self._world.brokers], self._chance.choice(FACTORS)))

    async def _broker_goal(self, kind: str) -> None:
        await self.state_goals(Goal(kind, self._chance.choice([*self._world.brokers])))

    async def _factor(self) -> None:
        topic = self._chance.choice([*self._world.oracle.state.topic_ids])
        factor = self._chance.choice(FACTORS)
        await self.state_goals(Goal("factor", topic=topic, replication_factor=factor))

    async def _plan(self) -> None:
        topics = self._world.oracle.state.topics
        plan = tuple(
            Assignment(topics[one.topic_id].name, one.index, self._target())
            for one in dict.fromkeys((self._partition(), self._partition()))
        )
        await self.call(Action.REASSIGN, partitions=plan, rate=self._chance.choice(RATES))

    async def _cancel(self) -> None:
        if self._chance.random() < 0.5:  # Kafka's tools know no goals
            await self.call(Action.WITHDRAW_GOALS)
        for one in self._world.oracle.state.partitions():
            if one.is_reassigning:
                self.start(self.reassign(one, None))

    async def _pause(self) -> None:
        value = self._chance.choice(("true", "false"))
        changes = [ConfigChange(HEALING_PAUSED.name, ConfigOperation.SET, value)]
        await self._send(
            f"pause {value}",
            lambda client: client.configs.alter(BROKER, ALL_BROKERS, changes, timeout_ms=CALL_MS),
        )

    async def _unregister(self) -> None:
        brokers = self._world.brokers
        stopped = [broker_id for broker_id, node in brokers.items() if not node.process.alive]
        broker_id = self._chance.choice(stopped or [*brokers])
        await self._send(
            f"unregister {broker_id}",
            lambda client: client.partitions.unregister_broker(broker_id, CALL_MS),
        )

    async def _give_up_any(self) -> None:
        partitions = self._world.oracle.state.partitions()
        for broker_id in sorted({b for one in partitions for b in one.removing_replicas}):
            self.start(self.give_up(broker_id))

    async def give_up(self, broker_id: int) -> None:
        if losses := await self.call(Action.GIVE_UP, is_trial=True, broker_id=broker_id):
            named = tuple(Assignment(one["topic"], one["partition"]) for one in losses)
            await self.call(Action.GIVE_UP, broker_id=broker_id, partitions=named)
