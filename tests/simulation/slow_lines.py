"""Slow is not dead: a world whose only fault is the rate of its replication streams."""

import asyncio
from dataclasses import dataclass

from broker.replication.follower.follower_session import FollowerSession
from tests.simulation.faults import Faults
from tests.simulation.ledger import Violation
from tests.simulation.planted import Planted
from tests.simulation.settings import Settings
from tests.simulation.world import World


@dataclass(frozen=True, slots=True)
class LineSettings(Settings):
    topics: tuple[str, ...] = ("events",)
    partitions: int = 1
    controllers: int = 1
    producers: tuple[str, ...] = ("idempotent",)
    produce_pause_s: float = 0.5
    trouble_s: float = 8.0
    bytes_per_second: int = 30


class SlowLines(Faults):
    async def run(self, seconds):
        world, network = self.world, self.world.network
        await asyncio.sleep(2)  # the followers subscribe
        leader_epoch = self._partition().leader_epoch
        leader = f"b{self._partition().leader_id}"
        streams = [one for one in network.streams if one.server.host == leader]
        assert streams
        network.replication_bytes_per_second = world.settings.bytes_per_second
        await asyncio.sleep(seconds)
        network.replication_bytes_per_second = None
        if self._partition().leader_epoch != leader_epoch:
            raise Violation("a slow line has replaced the leader")
        if any(one.closed for one in streams):
            raise Violation("a slow line has ended a stream")
        world.counts["lagging followers"] = 3 - len(self._partition().isr)

    def _partition(self):
        state = self.world.oracle.state
        return state.partition(state.topic_named("events").topic_id, 0)


class LineWorld(World):
    faults_type = SlowLines


def _hear_without_responding(session):
    session.is_heard, session.heard_ms = True, session._clock.now_ms()


LINE_PLANTED = (
    Planted(
        "lines: only whole messages count",
        "a peer is silent only if no bytes arrive",
        lambda: [(FollowerSession, "on_transit", lambda _: None)],
        settings=lambda _: LineSettings(),
    ),
    Planted(
        "lines: a follower is mute while it receives",
        "a follower that is too slow leaves the ISR by its lag, and the leader stays",
        lambda: [(FollowerSession, "on_transit", _hear_without_responding)],
        settings=lambda _: LineSettings(),
    ),
)
