"""Pairs each service with the oracle's condition for it, and demands those that are due."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from tests.simulation.lasting.client import NotServed
from tests.simulation.lasting.oracle import Can, are_connected, duties
from tests.simulation.lasting.services import User
from tests.simulation.lasting.settings import TOPIC
from tests.simulation.lasting.survey import Survey
from tests.simulation.ledger import Violation

if TYPE_CHECKING:
    from tests.simulation.lasting.world import LastingWorld

OFFSETS: Final = "__consumer_offsets"
TRANSACTIONS: Final = "__transaction_state"
SHARE_STATE: Final = "__share_group_state"
RETRIES_S: Final = 15.0
"""How long a client retries. It has to find out which brokers are silent."""


@dataclass(frozen=True, slots=True)
class Demand:
    service: str
    subject: str
    is_due: Callable[[Survey], bool]
    attempt: Callable[[User], Awaitable[None]]


class Demands:
    """Each demand has its own client, which keeps what it has learned before the faults."""

    def __init__(self, world: LastingWorld) -> None:
        self._world = world
        self._chance = world.random()
        self._has_consent = False
        self._users = {demand: User(world) for demand in self._all()}

    def _can(self, needed: Can, topic: str, index: int, survey: Survey) -> bool:
        placement = survey.placement(topic, index)
        return needed in duties(survey.topology, placement, has_consent=self._has_consent)

    def _can_both(self, needed: Can, state_topic: str, index: int, survey: Survey) -> bool:
        """Whether a partition and the coordinator that it works with must both serve."""
        if not (
            self._can(needed, TOPIC, index, survey)
            and self._can(Can.COORDINATE, state_topic, 0, survey)
        ):
            return False
        placements = survey.placement(TOPIC, index), survey.placement(state_topic)
        if self._world.settings.demands_relays or are_connected(survey.topology, *placements):
            return True
        self._world.counts["not demanded: no link between two leaders"] += 1
        return False

    def _knows_leader(self, index: int, broker_id: int, survey: Survey) -> bool:
        return broker_id in survey.topology.heard and self._can(Can.READ, TOPIC, index, survey)

    def _all(self) -> Iterator[Demand]:
        can, both = self._can, self._can_both
        for index in range(self._world.settings.partitions):
            for service, is_due, attempt in (
                ("acks=all", partial(can, Can.COMMIT, TOPIC), partial(User.write, acks=-1)),
                ("acks=1", partial(can, Can.APPEND, TOPIC), partial(User.write, acks=1)),
                ("reads", partial(can, Can.READ, TOPIC), User.read),
                ("end offsets", partial(can, Can.READ_END, TOPIC), User.read_end),
                ("transactions", partial(both, Can.COMMIT, TRANSACTIONS), User.transact),
                (
                    "share groups",
                    partial(both, Can.READ | Can.APPEND, SHARE_STATE),
                    User.accept_record,
                ),
            ):
                subject = f"{TOPIC}-{index}"
                yield Demand(
                    service, subject, partial(is_due, index), partial(attempt, index=index)
                )
            for broker_id in self._world.brokers:
                yield Demand(
                    "leaders in Metadata",
                    f"{TOPIC}-{index} at b{broker_id}",
                    partial(self._knows_leader, index, broker_id),
                    partial(User.find_leader, index=index, broker_id=broker_id),
                )
        for service, needed, topic, use in (
            ("groups", Can.COORDINATE, OFFSETS, User.take_part_in_group),
            ("committed offsets", Can.READ_END, OFFSETS, User.read_kept_offset),
            ("final errors", Can.COORDINATE, TRANSACTIONS, User.end_lost_producer),
        ):
            yield Demand(service, topic, partial(can, needed, topic, 0), use)
        yield Demand("commands", "the cluster", _has_controller, User.create_topic)

    async def check(self, *, restarted_share: float = 0.0) -> None:
        """Raise Violation unless all that is due is served. Some clients start again first."""
        # A write with acks=1 comes last, because it would excuse a leader that fails to resign.
        last = [demand for demand in self._users if demand.service == "acks=1"]
        await self._check([demand for demand in self._users if demand not in last], restarted_share)
        await self._check(last, restarted_share)

    async def _check(self, demands: list[Demand], restarted_share: float) -> None:
        survey, attempts = Survey(self._world), []
        for demand in demands:
            user = self._users[demand]
            if self._chance.random() < restarted_share:
                user.client.restart()
            if demand.is_due(survey):
                attempts.append(user.client.process.spawn(self._insist(demand, user)))
            else:
                self._world.counts["services that need not work"] += 1
        if failures := [failure for attempt in attempts if (failure := await attempt)]:
            survey = Survey(self._world)
            partitions = [(TOPIC, index) for index in range(self._world.settings.partitions)]
            partitions += [(OFFSETS, 0), (TRANSACTIONS, 0), (SHARE_STATE, 0)]
            lines = [
                f"{failures[0]}; lasting faults: {', '.join(self._world.lasting) or 'none'}",
                *failures[1:],
                f"working {sorted(survey.topology.working)}, heard {sorted(survey.topology.heard)}",
                *(f"{name}-{index}: {survey.placement(name, index)}" for name, index in partitions),
            ]
            raise Violation("\n".join(lines))

    async def check_with_consent(self) -> None:
        """Without a controller, an operator runs `ottla broker serve-reads` for every broker."""
        world = self._world
        topology = Survey(world).topology
        if topology.heard:
            return
        for broker_id in sorted(topology.working):
            consent = world.admin.call(f"b{broker_id}", "serve reads", None, RETRIES_S)
            error = await world.admin.process.spawn(consent)
            world.note("operator", "serve-reads %d: %s", broker_id, error or "done")
            world.counts["consents to stale reads"] += error == ""
        self._has_consent = True
        await self.check(restarted_share=1.0)

    async def _insist(self, demand: Demand, user: User) -> str:
        """Return why the service does not work, or nothing."""
        world = self._world
        failure = await retry(user, demand.attempt)
        if not failure:
            world.counts[f"served: {demand.service}"] += bool(world.lasting)
        elif demand.is_due(Survey(world)):  # a failed disk may have ended its node meanwhile
            consent = " after serve-reads" if self._has_consent else ""
            return f"not served{consent}: {demand.service} of {demand.subject} ({failure})"
        return ""


def _has_controller(survey: Survey) -> bool:
    return survey.topology.has_one_fault_of_three or bool(survey.topology.heard)


async def retry(user: User, attempt: Callable[[User], Awaitable[None]]) -> str:
    """Repeat the attempt until it succeeds. Return its last failure if it never does."""
    loop = user.client.process.loop
    deadline = loop.now + RETRIES_S
    while True:
        try:
            await attempt(user)
        except NotServed as failure:
            if loop.now > deadline:
                return str(failure)
        else:
            return ""
        await asyncio.sleep(0.3)
        with suppress(NotServed):
            await user.client.refresh()
