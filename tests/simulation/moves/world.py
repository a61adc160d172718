"""A run in which a careless operator moves replicas, while disks rot and nodes fail."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Any
from unittest import mock

from broker.repair import repairer
from controller.generated import metadata_pb2 as pb
from controller.mover import history, operator_goals, requests
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls.moves import Action, Goal, GoalStatus, MoveStatus
from tests.simulation.ageing.ledger import AgeingLedger
from tests.simulation.clients import Consumer
from tests.simulation.controller_node import ControllerNode
from tests.simulation.health import all_live, describe, is_healthy
from tests.simulation.ledger import Violation
from tests.simulation.moves.faults import MoveFaults
from tests.simulation.moves.node import MoveNode
from tests.simulation.moves.operator import Operator
from tests.simulation.moves.oracle import MoveOracle
from tests.simulation.moves.progress import Facts, find_safe_move
from tests.simulation.moves.settings import MoveSettings
from tests.simulation.quorum import Entry
from tests.simulation.report import EventLog, Report
from tests.simulation.world import World


class MoveWorld(World):
    """The delays of the mover are seconds in place of minutes."""

    ledger_type = AgeingLedger
    faults_type = MoveFaults
    ledger: AgeingLedger
    settings: MoveSettings

    def __init__(self, seed: int, settings: MoveSettings, log: EventLog | None = None) -> None:
        super().__init__(seed, settings, log)
        self.ledger.now_s = lambda: self.loop.now
        self.moves = MoveOracle(self)
        self.operator = Operator(self)

    def new_broker(self, *arguments: Any) -> MoveNode:
        return MoveNode(*arguments)

    def new_controller(self, *arguments: Any) -> ControllerNode:
        node = super().new_controller(*arguments)
        node.settings = replace(
            node.settings,
            healing_enable=self.settings.heals,
            healing_delay_ms=1_500,
            healing_round_ms=300,
        )
        return node

    def committed(self, entry: Entry) -> None:
        before = self.oracle.state.copy()
        super().committed(entry)
        self.moves.check(before, pb.Command.FromString(entry.command))

    def run(self) -> Report:
        with (
            mock.patch.object(history, "RETRY_MS", 3_000),
            mock.patch.object(operator_goals, "STOPPED_AFTER_MS", 2_000),
            mock.patch.object(repairer, "PAUSE_MS_MAX", 1_000),
            mock.patch.object(requests, "give_up_replicas_command", self.moves.giving_up),
            mock.patch.object(logging.Logger, "exception", self._bug_logged),
        ):
            return super().run()

    # ---- the story

    async def before_trouble(self) -> None:
        await asyncio.sleep(2)  # only batches of some age can rot
        self.operator.start(self.operator.run())

    async def wait_healthy(self) -> None:
        await self._until_none(self._unsettled)

    async def after_recovery(self) -> None:
        """Remove all obstacles, balance the cluster, and read everything from its start."""
        self.counts["goals with an obstacle at the end"] += len(self.oracle.state.active_goals())
        await self._reach(*(Goal("fill", broker_id) for broker_id in self.brokers))
        await self._reach(Goal("rebalance"))
        counts = Counter(dict.fromkeys(self.brokers, 0))
        counts.update(b for one in self.oracle.state.partitions() for b in one.replicas)
        is_uneven = not self.settings.racks and max(counts.values()) > min(counts.values()) + 1
        if is_uneven or self.safe_move(Goal("rebalance")) is not None:
            raise Violation(f"a rebalance is reported as reached with the replicas {counts}")
        reader = self.new_client("last reader")
        for key in self.ledger.partitions:
            self.consumers.append(Consumer(reader, self.ledger, *key, lambda: self.consuming))
            reader.process.spawn(self.consumers[-1].run())
        await self.wait_healthy()

    async def _reach(self, *goals: Goal) -> None:
        async def refused() -> str | None:
            plan = await self.operator.start(self.operator.state_goals(*goals))
            return f"the goals {goals} are refused" if plan is None else None

        await self._until_none(refused)
        await self.wait_healthy()

    async def _until_none(self, fault_of: Callable[[], Awaitable[str | None]]) -> None:
        deadline = self.loop.now + self.settings.recovery_s
        while (fault := await fault_of()) is not None:
            if self.loop.now > deadline:
                raise Violation(f"long after the faults, {fault}\n{describe(self)}")
            await asyncio.sleep(0.3)

    async def _unsettled(self) -> str | None:
        self.operator.stop_removed_brokers()
        self._skip_accepted_losses()
        if self.operator.running or not all_live(self):
            return "a command or a broker does not return"
        if (result := await self.operator.start(self.operator.call(Action.STATUS))) is None:
            return "the mover does not respond"
        status, state = from_json(MoveStatus, result), self.oracle.state
        if any(one.is_reassigning for one in state.partitions()):
            return f"moves do not end: {status}"
        active = [one for one in status.goals if one.state == "active"]
        if len(active) != len(state.active_goals()):
            return f"the goals {state.active_goals()} are reported as {status}"
        if (fault := self.false_obstacle(active)) is not None:
            return fault
        if not is_healthy(self):
            return "replicas or consumers lack records"
        throttled = [broker_id for broker_id, node in self.brokers.items() if node.is_throttled]
        return f"the brokers {throttled} are still throttled" if throttled else None

    def false_obstacle(self, active: Iterable[GoalStatus]) -> str | None:
        for one in active:
            if not (one.progress and one.progress.is_blocked):
                return f"a goal is neither reached nor blocked: {one}"
            if (move := self.safe_move(one.goal)) is not None:
                return f"a goal is blocked, although {move} is safe and makes progress: {one}"
        return None

    def safe_move(self, goal: Goal) -> str | None:
        """A move that would bring a goal closer, judged by the simulated disks themselves."""
        state = self.oracle.state
        sizes = {
            one: self.brokers[one.leader_id].folder_bytes(state.partition_name(one))
            for one in state.partitions()
            if one.leader_id is not None
        }
        free = {b: node.free_bytes(state, sizes) for b, node in self.brokers.items()}
        return find_safe_move(Facts(state, sizes, free), goal)

    def _skip_accepted_losses(self) -> None:
        """Replace each consumer that waits at a batch which an operator has given up."""
        for number, old in enumerate(self.consumers):
            key = (old.topic_id, old.index)
            for batch in self.moves.given_up[key]:
                if batch.base == old.position:
                    new = Consumer(old.client, self.ledger, *key, old.running)
                    new.position, old.running = batch.next, lambda: False
                    self.consumers[number] = new
                    new.client.process.spawn(new.run())
