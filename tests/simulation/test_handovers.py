"""An observer doubts itself first: who hands over while a fault of the network lasts."""

import asyncio
from dataclasses import dataclass, field
from functools import partial
from itertools import product

import pytest

from broker.replication.follower.follower_stream import FollowerStream
from broker.replication.leader import service as replication_service
from broker.replication.state import isr_change
from controller import service as controller_service
from controller.active.leases import Leases
from controller.active.sessions import Sessions
from controller.active.succession import SuccessorChooser
from tests.simulation.broker_node import BrokerTimes
from tests.simulation.faults import Faults
from tests.simulation.lasting.firewall import FirewalledNetwork
from tests.simulation.ledger import Violation
from tests.simulation.settings import Settings
from tests.simulation.world import World

ADAPT_S = 12
PACKET_BYTES_MAX = 90
"""Heartbeats are smaller. Changes of several partitions are not."""
REPLICATION_PACKET_BYTES_MAX = 140
"""Subscriptions are smaller. Most batches are not."""
DEFAULT_TIMES = BrokerTimes(
    heartbeat=500, silence=3_000, keepalive=500, replica_lag_max=30_000, handshake_max=5_000
)


@dataclass(frozen=True, slots=True)
class QuietSettings(Settings):
    topics: tuple[str, ...] = ("events",)
    partitions: int = 3
    producers: tuple[str, ...] = ("idempotent",)
    produce_pause_s: float = 1.0
    patience_s: tuple[float, ...] = (1.0,)
    lease_ms: int = 3_000
    times: BrokerTimes = field(default=DEFAULT_TIMES)


class LossyNetwork(FirewalledNetwork):
    """The hosts in `black_holes` lose their large packets. One of them blocks its connection."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.black_holes = set()
        self.blocked = set()
        self.only_replication = False

    def is_lost(self, host, message, kind=None):
        bytes_max = REPLICATION_PACKET_BYTES_MAX if kind == "replication" else PACKET_BYTES_MAX
        is_large = isinstance(message, bytes) and len(message) > bytes_max
        return is_large and host in self.black_holes

    def holds(self, source):
        return source in self.blocked or super().holds(source)

    def connect(self, host, kind):
        end = super().connect(host, kind)
        send = end.stream.send

        def send_or_block(source, message):
            is_spared = self.only_replication and kind != "replication"
            if self.is_lost(source.host, message, kind) and not is_spared:
                self.blocked.add(source)
            send(source, message)

        end.stream.send = send_or_block
        return end

    def _respond(self, caller, target, response, result, error):
        if not self.is_lost(target.name, result):
            super()._respond(caller, target, response, result, error)


class Story(Faults):
    """Runs one script instead of random faults. Controller 101 may share a node with broker 1."""

    async def run(self, seconds):
        await asyncio.sleep(2 + self.chance.random())
        await self.world.script(self)

    def mend_everything(self):
        network = self.world.network
        for faults in (network.rules, network.black_holes, network.blocked):
            faults.clear()
        network.replication_bytes_per_second = None
        super().mend_everything()

    @property
    def partitions(self):
        return [*self.world.oracle.state.topic_named("events").partitions]

    @property
    def leader_epochs(self):
        return [partition.leader_epoch for partition in self.partitions]

    def active_node(self, *, is_combined):
        controller_id = self.world.quorum.leader_id
        return [f"c{controller_id}", *([f"b{controller_id - 100}"] if is_combined else [])]

    def links_to(self, node):
        world = self.world
        hosts = [*world.broker_hosts, *(f"c{node_id}" for node_id in world.controllers)]
        return [*product([host for host in hosts if host not in node], node)]

    def close_port(self, node, rule):
        for source, target in self.links_to(node):
            self.world.network.block(source, target, rule)

    def high_watermarks(self):
        brokers = self.world.brokers
        return [
            brokers[p.leader_id].replicas.partition_by_id(p.topic_id, p.index).high_watermark
            for p in self.partitions
        ]

    async def check_service(self, *, transfers, adapt_s=ADAPT_S):
        """Every partition commits again, and keeps its leader through preferred elections."""
        await asyncio.sleep(adapt_s)
        if any(len(partition.isr) < 2 for partition in self.partitions):
            raise Violation(f"an ISR is too small: {[p.isr for p in self.partitions]}")
        leader_epochs, high_watermarks = self.leader_epochs, self.high_watermarks()
        await asyncio.sleep(12)
        if self.leader_epochs != leader_epochs:
            raise Violation("the leaders keep changing")
        if any(a >= b for a, b in zip(high_watermarks, self.high_watermarks(), strict=True)):
            raise Violation("a partition commits nothing")
        if self.world.quorum.transfers != transfers:
            raise Violation(f"the controllers handed over {self.world.quorum.transfers} times")


class StoryWorld(World):
    network_type = LossyNetwork
    faults_type = Story


def play(script, seed=0, **settings):
    world = StoryWorld(seed, QuietSettings(**settings))
    world.script = script
    world.run()


@pytest.mark.parametrize("is_combined", [True, False], ids=["combined", "separate"])
@pytest.mark.parametrize("rule", ["refused", "dropped"])
def test_a_controller_behind_a_closed_port_hands_over_each_time_it_is_elected(rule, is_combined):
    async def script(story):
        quorum = story.world.quorum
        faulty = quorum.voters[quorum.leader_id]
        story.close_port(story.active_node(is_combined=is_combined), rule)
        await story.check_service(transfers=1)
        quorum._install(faulty)
        await story.check_service(transfers=2)

    play(script)


@pytest.mark.parametrize("rule", ["refused", "dropped"])
def test_a_controller_that_cannot_dial_out_stays_active(rule):
    async def script(story):
        for target, source in story.links_to(story.active_node(is_combined=True)):
            story.world.network.block(source, target, rule)
        await story.check_service(transfers=0)

    play(script)


def lose_another_node(story):
    """Pause a node that lacks the active controller. Return the hosts of the two other nodes."""
    world = story.world
    active_id = world.quorum.leader_id
    lost_id, last_id = sorted(world.controllers.keys() - {active_id})
    world.controllers[lost_id].process.pause()
    world.brokers[lost_id - 100].process.pause()
    return story.active_node(is_combined=True), [f"c{last_id}", f"b{last_id - 100}"]


@pytest.mark.parametrize("rule", ["refused", "dropped"])
def test_a_controller_behind_a_closed_port_hands_over_although_a_node_is_dead(rule):
    async def script(story):
        active, _ = lose_another_node(story)
        await asyncio.sleep(3)
        story.close_port(active, rule)
        await story.check_service(transfers=1)

    play(script)


@pytest.mark.parametrize("rule", ["refused", "dropped"])
def test_two_controllers_that_each_hear_only_their_own_broker_hand_over_once_each(rule):
    async def script(story):
        quorum = story.world.quorum
        first_id, nodes = quorum.leader_id, lose_another_node(story)
        await asyncio.sleep(3)
        for node in nodes:
            story.close_port(node, rule)
        await asyncio.sleep(150)
        assert (quorum.transfers, quorum.leader_id) == (2, first_id)

    play(script, producers=())


def test_a_controller_that_one_broker_cannot_reach_fences_it_without_delay():
    async def script(story):
        (controller,) = story.active_node(is_combined=False)
        story.world.network.block("b1", controller, "dropped")
        await asyncio.sleep(1.2)
        assert story.world.oracle.state.brokers[1].fenced
        await story.check_service(transfers=0)

    play(script)


def test_a_controller_fences_most_brokers_without_delay_if_no_voter_reaches_them():
    async def script(story):
        for broker_id in (1, 2):
            story.world.brokers[broker_id].process.pause()
        await asyncio.sleep(1.2)
        brokers = story.world.oracle.state.brokers
        assert [brokers[broker_id].fenced for broker_id in (1, 2, 3)] == [True, True, False]
        assert story.world.quorum.transfers == 0

    play(script)


async def close_the_port_after_a_fencing(story):
    """Broker 1 is alone in each ISR when its port closes."""
    followers = [story.world.brokers[broker_id].process for broker_id in (2, 3)]
    for process in followers:
        process.pause()
    await asyncio.sleep(2)
    assert {partition.isr for partition in story.partitions} == {(1,)}
    story.close_port(["b1"], "dropped")
    for process in followers:
        process.resume()
    await story.check_service(transfers=0)


async def cut_the_last_follower_off(story):
    """Broker 2 cannot connect to broker 1, so it has to lead the partition that prefers broker 1.

    Broker 3 still gets its own partition back when it returns.
    """
    world = story.world
    world.brokers[3].process.pause()
    world.network.block("b2", "b1", "refused")
    await story.check_service(transfers=0)
    assert {partition.leader_id for partition in story.partitions} == {2}
    world.brokers[3].process.resume()
    await asyncio.sleep(15)
    assert [p.leader_id for p in story.partitions if p.replicas[0] != 2] in ([2, 3], [3, 2])


async def lose_large_packets_of_a_leader(story):
    story.world.network.black_holes.add("b1")
    await story.check_service(transfers=0)


async def lose_large_packets_to_the_followers(story):
    """The path to the controller is intact, so the leader's padded heartbeats arrive."""
    story.world.network.only_replication = True
    await lose_large_packets_of_a_leader(story)


async def lose_large_packets_of_the_controller(story):
    story.world.network.black_holes.update(story.active_node(is_combined=False))
    story.world.brokers[1].process.pause()
    await asyncio.sleep(1.5)
    story.world.brokers[1].process.resume()
    await story.check_service(transfers=1)


async def close_the_port_of_the_controller(story):
    story.close_port(story.active_node(is_combined=True), "refused")
    await story.check_service(transfers=1)


async def cut_the_controller_off_five_times(story):
    """Nobody can take over from the only controller, and no broker is at fault."""
    network, leader_epochs = story.world.network, story.leader_epochs
    links = story.links_to(story.active_node(is_combined=False))
    for _ in range(5):
        for link in links:
            network.cut_link(*link)
        await asyncio.sleep(2)
        for link in links:
            network.mend_link(*link)
            await asyncio.sleep(0.2)
        await asyncio.sleep(2)
    if story.leader_epochs != leader_epochs:
        raise Violation("a deaf controller has replaced leaders")


async def connect_over_a_slow_line(story):
    """The padded welcome needs longer than a follower may be silent, or a handshake may take."""
    network, leader_epochs = story.world.network, story.leader_epochs
    network.replication_bytes_per_second = 1_500
    for stream in [*network.streams]:
        if stream.kind == "replication":
            stream.break_off(at_once=True)
    await story.check_service(transfers=0)
    if story.leader_epochs != leader_epochs:
        raise Violation("a slow line has replaced a leader")


GUARDS = [
    (close_the_port_of_the_controller, 3, (SuccessorChooser, "choose", lambda *_, **__: None)),
    (close_the_port_after_a_fencing, 3, (isr_change, "_choose_elr_successor", lambda *_: ())),
    (cut_the_last_follower_off, 3, (Sessions, "cannot_follow", lambda *_: False)),
    (lose_large_packets_to_the_followers, 3, (replication_service, "MTU_PROBE_PADDING", b"")),
    (lose_large_packets_of_the_controller, 3, (controller_service, "MTU_PROBE_PADDING", b"")),
    (cut_the_controller_off_five_times, 1, (Leases, "_suspects_own_isolation", lambda *_: False)),
    (connect_over_a_slow_line, 3, (FollowerStream, "_on_welcome_part", lambda *_: None)),
]


@pytest.mark.parametrize(
    ("script", "controllers", "removal"), GUARDS, ids=[row[0].__name__ for row in GUARDS]
)
def test_the_cluster_keeps_serving_but_only_with_its_guard(
    script, controllers, removal, monkeypatch
):
    play(script, controllers=controllers)
    monkeypatch.setattr(*removal)
    with pytest.raises(Violation):
        play(script, controllers=controllers)


def test_the_cluster_keeps_serving_if_all_large_packets_of_a_leader_are_lost():
    play(lose_large_packets_of_a_leader)


def test_leaders_that_are_all_cut_off_from_each_other_resign_ever_more_rarely():
    async def script(story):
        for source, target in product(story.world.broker_hosts, repeat=2):
            story.world.network.block(source, target, "refused")
        await asyncio.sleep(80)
        before = story.leader_epochs
        await asyncio.sleep(40)
        assert all(now - then <= 3 for now, then in zip(story.leader_epochs, before, strict=True))

    play(script, partitions=1, producers=())


async def close_the_ports_of_two_brokers(story, *, pause_s):
    """The leader's port closes last: first for the only reachable broker, and then for all."""
    (partition,) = story.partitions
    leader_id, closed_id, reachable_id = partition.replicas
    story.close_port([f"b{closed_id}"], "refused")
    await asyncio.sleep(5)
    story.world.network.block(f"b{reachable_id}", f"b{leader_id}", "refused")
    await asyncio.sleep(pause_s)
    story.close_port([f"b{leader_id}"], "refused")
    await asyncio.sleep(30)
    (partition,) = story.partitions
    assert partition.leader_id == reachable_id
    assert len(partition.isr) >= 2


def test_repeated_resignations_reach_the_only_broker_whose_port_is_open():
    play(partial(close_the_ports_of_two_brokers, pause_s=0), partitions=1)


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="Writes with acks=all stop if two of three brokers accept no connections from other "
    "brokers, and the third has left the ISR first.",
)
def test_resignations_reach_a_replica_that_left_the_isr_with_all_committed_records():
    """Nothing is produced, so the replica is complete. But it is not an eligible leader replica."""
    play(partial(close_the_ports_of_two_brokers, pause_s=2), partitions=1, producers=())
