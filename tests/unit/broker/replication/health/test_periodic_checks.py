from __future__ import annotations

import asyncio

import pytest

from broker.replication.health.periodic_checks import PeriodicChecks
from ottla.core.errors import InvariantError
from tests.support.broker.partitions import fill
from tests.support.virtual_time import on_virtual_time
from tests.unit.broker.replication.replicating_brokers import Brokers


class Checked(Brokers):
    def __init__(self) -> None:
        super().__init__()
        self.examined = []
        checks = PeriodicChecks(self.all[1], self.examined.extend, self.hosts[1].clock, 30_000)
        self.hosts[1].replicas_due_for_check = checks.changed
        self.task = asyncio.create_task(checks.run())

    async def pass_seconds(self, seconds: int) -> None:
        for _ in range(seconds):
            self.hosts[1].clock.advance(1_000)
            await asyncio.sleep(1)


@on_virtual_time
async def test_a_written_partition_is_examined_once_and_an_idle_one_never() -> None:
    brokers = Checked()
    fill(brokers.leader, b"a")
    brokers.talk()
    await brokers.pass_seconds(60)
    assert (brokers.examined, brokers.proposals) == ([brokers.leader], [])


@on_virtual_time
async def test_followers_that_never_acknowledge_the_last_record_leave_the_isr() -> None:
    brokers = Checked()
    fill(brokers.leader, b"a")
    await brokers.pass_seconds(29)
    assert not brokers.proposals
    await brokers.pass_seconds(4)
    assert brokers.proposed() == [[1]]


@on_virtual_time
async def test_a_follower_that_leaves_idle_partitions_leaves_their_isrs() -> None:
    brokers = Checked()
    brokers.streams[2][1].close()
    await brokers.pass_seconds(33)
    assert brokers.proposed() == [[1, 3], [1, 3]]


@on_virtual_time
async def test_the_checked_mode_finds_a_change_that_nobody_has_noted() -> None:
    brokers = Checked()
    brokers.leader.machine.on_unsubscribed(2)
    with pytest.raises(InvariantError, match="stale state"):
        await asyncio.wait_for(brokers.task, 5)
