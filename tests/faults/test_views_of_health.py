"""In each situation, all views of health agree with what a client experiences.

One real cluster with a real Prometheus plays the table `SITUATIONS`. The views are the doctor, the
status, the console, readiness, the top row of the cluster's dashboard, and the alerts without their
`for`. A broken situation ends only by the doctor's advice, and then every view must be healthy.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

import confluent_kafka
import pytest

from ottla.client import Admin, Producer
from ottla.client.model import NewTopic
from ottla.protocol.calls.moves import Goal
from ottla.testing import Cluster
from ottla.tools.local.readiness import why_not_ready
from tests.support.client.command_line import ottla
from tests.support.cluster.dashboards import top_row
from tests.support.cluster.operating import second_process
from tests.support.cluster.prometheus import RULES, Prometheus
from tests.support.http import web
from tests.support.waiting import wait_until

pytestmark = pytest.mark.xdist_group("views-of-health")

ALL = frozenset({1, 2, 3})
CLIENT_SECONDS = 2.0
ALERTS_OF_THE_PAST_OR_THE_MACHINE = {
    "OttlaIsrFlapping",
    "OttlaEventLoopStalls",
    "OttlaBrokerSaturated",
    "OttlaDiskFillsUp",
    "OttlaDiskFillsSlowly",
}


class Client(Enum):
    """What a client experiences. The values are the words with which a verdict claims it."""

    SERVED = ""
    READS_ONLY = r"\(orders[^(]*writes with acks=all|is full"
    NOT_SERVED = r"\(orders[^)]*\) without a leader|start a cluster"


class Scene:
    """Each situation has a new `topic` with one partition. Node 1 serves the console."""

    def __init__(self, cluster: Cluster, prometheus: Prometheus, folder: Path) -> None:
        self.cluster = cluster
        self.prometheus = prometheus
        self.folder = folder
        self.topic = ""

    def admin(self) -> Admin:
        return Admin(self.cluster.bootstrap)

    def run(self, words: str) -> None:
        ottla(self.cluster.bootstrap, words)

    def scrape(self, node_ids: frozenset[int]) -> None:
        self.prometheus.set_targets([self.cluster.http_address(one) for one in sorted(node_ids)])


# Faults and events


def nothing(scene: Scene) -> None:
    pass


def add_a_replica_slowly(scene: Scene) -> None:
    """The new replica lags by more records than `OttlaFollowerLags` allows a follower."""
    producer = confluent_kafka.Producer(
        {**scene.cluster.client_config, "queue.buffering.max.messages": 200_000}
    )
    for _ in range(150_000):
        producer.produce(scene.topic, os.urandom(60))
    assert producer.flush(60) == 0
    with scene.admin() as admin:
        admin.set_goals([Goal("factor", topic=scene.topic, replication_factor=2)], rate=10_000)
        wait_until(admin.list_reassignments)


def cancel_a_move(scene: Scene) -> None:
    add_a_replica_slowly(scene)
    scene.run("reassign cancel")


def restart_a_node(scene: Scene) -> None:
    scene.cluster.restart(3)


def kill(*node_ids: int) -> Callable[[Scene], None]:
    def make(scene: Scene) -> None:
        for node_id in node_ids:
            scene.cluster.kill(node_id)

    return make


def stop_a_node(scene: Scene) -> None:
    assert scene.cluster.stop(3)


def lose_a_pod(scene: Scene) -> None:
    """A pod without an address is no target, so its series `up` ends."""
    scene.scrape(ALL - {3})
    wait_until(lambda: len(scene.prometheus.query("up")) == 2)
    scene.cluster.kill(3)


def lose_an_empty_broker(scene: Scene) -> None:
    """Prometheus has never seen this broker, and no partition misses it."""
    with (
        scene.admin() as admin,
        second_process(scene.cluster, 1, scene.folder / "node-4", NODE_ID=4) as process,
    ):
        try:
            wait_until(lambda: len(admin.describe_cluster().brokers) == 4)
        finally:
            process.kill()


def fill_a_disk(scene: Scene) -> None:
    scene.cluster.fill_disk(3)


def cut_a_node_off(scene: Scene) -> None:
    scene.cluster.partition(3)


# Advice


@dataclass(frozen=True)
class Advice:
    """The pattern `words` must occur in a remedy of the doctor.

    `follow` is called with each distinct match, because each dead node may have its own finding.
    """

    words: str
    follow: Callable[[Scene, str], None]


def start_the_named(scene: Scene, advice: str) -> None:
    named = {int(number) for number in re.findall(r"\d+", advice)}
    for node_id in sorted(named - set(scene.cluster.running)):
        scene.cluster.start(node_id, wait=False)
    scene.scrape(ALL)


START = Advice(r"start brokers? \d+((, | and )\d+)*", start_the_named)
START_ALL = Advice(r"start a cluster", lambda scene, _: scene.cluster.start_all())
REMOVE = Advice(r"(?<='ottla )broker remove \d+", Scene.run)
ENLARGE = Advice(r"enlarge the disk", lambda scene, _: scene.cluster.clear_faults())
REPAIR = Advice(r"(check|repair) the network", lambda scene, _: scene.cluster.heal())


@dataclass(frozen=True)
class Situation:
    """The topic has `replicas` and min.insync.replicas=2. The defaults describe health."""

    name: str
    make: Callable[[Scene], None]
    replicas: tuple[int, ...] = (1, 2, 3)
    client: Client = Client.SERVED
    finding: str | None = None
    """A pattern for the problems that the doctor, the status and the console name."""
    ready: frozenset[int] = ALL
    red: tuple[str, ...] = ()
    """Stats of the top row that must be red."""
    alerts: tuple[str, ...] = ()
    """Alerts that must fire, without the prefix "Ottla"."""
    advice: Advice | None = None


HEALTHY = Situation("nothing happens", nothing)
WITHOUT_3 = frozenset({1, 2})
SITUATIONS = (
    HEALTHY,
    Situation("a move adds a second replica", add_a_replica_slowly, replicas=(1,)),
    Situation("a move was cancelled", cancel_a_move, replicas=(1,)),
    Situation("a node was restarted", restart_a_node),
    Situation(
        "a follower is dead",
        kill(3),
        finding=r"broker 3 .* is fenced.* not in sync",
        ready=WITHOUT_3,
        red=("Fenced", "Nodes not ready"),
        alerts=("NodeDown", "BrokerAbsent", "PartitionUnderReplicated"),
        advice=START,
    ),
    Situation(
        "a controller's pod is missing",
        lose_a_pod,
        replicas=(1, 2),
        finding=r"controller 3 does not respond",
        ready=WITHOUT_3,
        red=("Fenced",),
        alerts=("ControllerAbsent", "BrokerAbsent"),
        advice=START,
    ),
    Situation(
        "a broker without replicas is gone",
        lose_an_empty_broker,
        finding=r"broker 4 .* is fenced",
        red=("Fenced",),
        alerts=("BrokerAbsent", "BrokerFenced"),
        advice=REMOVE,
    ),
    Situation(
        "one of two replicas is stopped",
        stop_a_node,
        replicas=(1, 3),
        client=Client.READS_ONLY,
        finding=r"fewer in-sync replicas than min.insync.replicas",
        ready=WITHOUT_3,
        red=("Under min ISR",),
        alerts=("PartitionUnderMinIsr",),
        advice=START,
    ),
    Situation(
        "the only replica is dead",
        kill(3),
        replicas=(3,),
        client=Client.NOT_SERVED,
        finding=r"without a leader",
        ready=WITHOUT_3,
        red=("Offline partitions",),
        alerts=("PartitionOffline",),
        advice=START,
    ),
    Situation(
        "the disk of the only replica is full",
        fill_a_disk,
        replicas=(3,),
        client=Client.READS_ONLY,
        finding=r"node 3: the disk .* is full",
        ready=WITHOUT_3,
        red=("Problems", "Nodes not ready"),
        alerts=("LogDirectoryFull", "NodeNotReady"),
        advice=ENLARGE,
    ),
    Situation(
        "a node is cut off",
        cut_a_node_off,
        finding=r"not in sync",
        ready=WITHOUT_3,
        red=("Fenced", "Problems"),
        alerts=("BrokerIsolated", "BrokerAbsent"),
        advice=REPAIR,
    ),
    Situation(
        "two of three nodes are dead",
        kill(2, 3),
        client=Client.READS_ONLY,
        finding=r"active controller.* writes with acks=all time out",
        ready=frozenset(),
        red=("Active controllers", "Nodes not ready"),
        alerts=("NoActiveController", "NodeDown"),
        advice=START,
    ),
    Situation(
        "every node is dead",
        kill(1, 2, 3),
        client=Client.NOT_SERVED,
        finding=r"does not answer",
        ready=frozenset(),
        red=("Brokers", "Active controllers", "Offline partitions", "Nodes not ready"),
        alerts=("NoActiveController", "NodeDown"),
        advice=START_ALL,
    ),
)


# The views. Each returns how it contradicts the situation, or None.


def client(scene: Scene, situation: Situation) -> object:
    settings = {**scene.cluster.client_config, "log_level": 0}
    errors = []
    producer = confluent_kafka.Producer(
        {**settings, "acks": "all", "message.timeout.ms": int(CLIENT_SECONDS * 1000)}
    )
    producer.produce(
        scene.topic,
        b"x",
        on_delivery=lambda error, _: errors.append(None if error is None else error.name()),
    )
    settings |= {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with confluent_kafka.Consumer(settings) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(scene.topic, 0, 0)])
        records = consumer.consume(1, CLIENT_SECONDS)
    producer.flush(CLIENT_SECONDS + 2)
    writes, reads = errors == [None], any(not one.error() for one in records)
    expected = situation.client is Client.SERVED, situation.client is not Client.NOT_SERVED
    return None if (writes, reads) == expected else f"writes: {errors}, reads: {reads}"


def contradiction(text: str, situation: Situation) -> str | None:
    """`text` has the findings of a verdict."""
    if situation.finding is None:
        return text or None
    claim = next(one for one in reversed(Client) if re.search(one.value, text, re.I))
    is_right = claim is situation.client and re.search(situation.finding, text, re.I)
    return None if is_right else text or "no finding"


def findings_of(scene: Scene, command: str) -> str:
    done = ottla(scene.cluster.bootstrap, f"{command} --json", code=None)
    verdict = json.loads(done.output)
    assert verdict["healthy"] == (not verdict["findings"])
    assert done.code == (1 if command == "doctor" and verdict["findings"] else 0)
    return " ".join(f"{one['problem']}; {one['remedy']}." for one in verdict["findings"])


def doctor(scene: Scene, situation: Situation) -> object:
    return contradiction(findings_of(scene, "doctor"), situation)


def status(scene: Scene, situation: Situation) -> object:
    if not situation.ready:
        return None  # without a controller, its requests may wait for ten seconds
    return contradiction(findings_of(scene, "status"), situation)


def console(scene: Scene, situation: Situation) -> object:
    if 1 not in scene.cluster.running:
        return None
    with web.client(scene.cluster) as http:
        page = http.get("/console/")
    text = web.text_of(page).partition("Brokers up")[0]
    if page.status_code != 200 or "Waiting for the brokers" in text:
        return f"{page.status_code}: {text}"
    return contradiction("" if "All is well" in text else text, situation)


def readiness(scene: Scene, situation: Situation) -> object:
    reasons = {one: why_not_ready(scene.cluster.http_address(one)) for one in ALL}
    return None if {one for one in ALL if not reasons[one]} == situation.ready else reasons


def dashboard(scene: Scene, situation: Situation) -> object:
    row = top_row(scene.prometheus)
    red = {title for title, stat in row.items() if stat.color == "red"}
    if situation.client is Client.SERVED and red & {"Offline partitions", "Under min ISR"}:
        return row
    return None if red >= {*situation.red} and bool(red) == bool(situation.red) else row


def alerts(scene: Scene, situation: Situation) -> object:
    names = scene.prometheus.firing() - ALERTS_OF_THE_PAST_OR_THE_MACHINE
    firing = {name.removeprefix("Ottla") for name in names}
    if situation.client is Client.SERVED and firing & {"PartitionOffline", "PartitionUnderMinIsr"}:
        return firing
    is_right = firing >= {*situation.alerts} and bool(firing) == bool(situation.alerts)
    return None if is_right else f"firing: {firing}"


def wait_for_agreement(scene: Scene, situation: Situation) -> None:
    """The views only have to agree after the cluster has noticed the event."""
    began = time.time()
    scraped = f"min(timestamp(up)) > {began + 1}"  # the rules have run on an earlier scrape
    for view in (client, readiness, console, doctor, status):
        wait_for_view(view, scene, situation)
    wait_until(lambda: scene.prometheus.query(scraped), "a new scrape")
    for view in (dashboard, alerts):
        wait_for_view(view, scene, situation)


def wait_for_view(
    view: Callable[[Scene, Situation], object], scene: Scene, situation: Situation
) -> None:
    shown: list[object] = []

    def agrees() -> bool:
        shown[:] = [view(scene, situation)]
        return shown[0] is None

    wait_until(agrees, lambda: f"the {view.__name__}: {shown[0]}", pause_seconds=0.3)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("views")
    rules = re.sub(r"(?m)^ +for: \w+\n", "", RULES.read_text("utf-8"))
    settings = {
        "broker.session.timeout.ms": 2_000,
        "broker.heartbeat.interval.ms": 200,
        "offsets.topic.num.partitions": 3,
    }
    with Cluster(brokers=3, directory=folder / "cluster", settings=settings) as cluster:
        targets = [cluster.http_address(one) for one in cluster.node_ids]
        with Prometheus(folder / "prometheus", targets, rules=rules) as prometheus:
            # The dashboard counts a dead node as not ready only if Prometheus has seen it before.
            wait_until(lambda: len(prometheus.query("up == 1")) == len(ALL), "the first scrapes")
            yield Scene(cluster, prometheus, folder)


@contextlib.contextmanager
def new_topic(scene: Scene, situation: Situation) -> Iterator[None]:
    scene.topic = f"orders.{SITUATIONS.index(situation)}"
    settings = {"min.insync.replicas": "2"}
    with scene.admin() as admin:
        admin.create_topics(
            [NewTopic(scene.topic, configs=settings, assignments={0: situation.replicas})]
        )
    with Producer(scene.cluster.bootstrap) as producer:
        producer.send(scene.topic, b"first")
    try:
        yield
    finally:
        # A failed situation must not spoil the next ones.
        scene.cluster.clear_faults()
        scene.cluster.start_all()
        scene.scrape(ALL)
        with scene.admin() as admin:
            admin.delete_topic(scene.topic)


@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda one: one.name)
def test_the_views_agree_with_a_client_and_the_advice_leads_out(
    scene: Scene, situation: Situation
) -> None:
    with new_topic(scene, situation):
        situation.make(scene)
        wait_for_agreement(scene, situation)
        if situation.make is add_a_replica_slowly:
            with scene.admin() as admin:
                (move,) = admin.list_reassignments()
                assert move.adding, "the views have agreed only after the move"
        assert (situation.advice is None) == (situation.finding is None)
        if situation.advice is not None:
            said = findings_of(scene, "doctor")
            matches = [found[0] for found in re.finditer(situation.advice.words, said)]
            assert matches, said
            for words in dict.fromkeys(matches):
                situation.advice.follow(scene, words)
            wait_for_agreement(scene, HEALTHY)
