"""`make bench WHAT=silence`: how long writes stand still when one of three nodes falls silent.

Each node is broker and controller, has default settings, and leads one of three partitions. A
figure is the longest gap between two acknowledgements of a partition. Needs root, because the nodes
run in network namespaces.
"""

from __future__ import annotations

import contextlib
import logging
import random
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from ottla.client.admin import Admin
from tests.benchmark.recorded import Figures, Parser
from tests.benchmark.silence.probes import CLIENTS, PARTITIONS, TOPIC, Probe
from tests.chaos import namespaces
from tests.chaos.availability import longest_gap
from tests.chaos.hosts import HostedCluster
from tests.chaos.namespaces import Drop, Network, cut_off
from tests.chaos.report import told_by_logs
from tests.support.cluster.topics import create_topic
from tests.support.waiting import wait_until

FAULT_SECONDS_MIN = 4.0
WAIT_SECONDS_MAX = 120.0
FAULTS = (
    "paused broker",
    "isolated broker",
    "paused controller",
    "isolated controller",
    "cut broker to controller",
    "cut controller to broker",
    "cut broker to broker",
)
"""The "controller" is the node with the active controller. A cut drops one direction."""


@contextlib.contextmanager
def harm(fault: str, cluster: HostedCluster, network: Network) -> Iterator[int]:
    """Yields the node that the cluster has to do without."""
    controller = cluster.controller()
    broker, other = random.sample([node for node in cluster.node_ids if node != controller], 2)
    victim = controller if fault in ("paused controller", "isolated controller") else broker
    if fault.startswith("paused"):
        cluster.pause(victim)
        yield victim
        cluster.resume(victim)
        return
    cuts = {
        "cut broker to controller": (Drop(broker, controller),),
        "cut controller to broker": (Drop(controller, broker),),
        "cut broker to broker": (Drop(broker, other),),
    }
    network.set_fault(fault, cuts.get(fault, cut_off(victim)))
    yield victim
    network.heal(fault)


def wait_written(probes: list[Probe], since: float) -> None:
    for probe in probes:
        wait_until(
            lambda probe=probe: probe.has_written_since(since),
            f"{probe.client} writes",
            seconds_max=WAIT_SECONDS_MAX,
            pause_seconds=0.2,
        )


def is_whole(address: str) -> bool:
    """Whether this broker reports preferred leaders and complete ISRs."""
    with Admin(address) as admin:
        partitions = admin.describe_topic(TOPIC).partitions
    return all(p.leader_id == p.replicas[0] and len(p.isr) == len(p.replicas) for p in partitions)


def try_fault(
    fault: str, cluster: HostedCluster, network: Network, probes: list[Probe]
) -> Iterator[tuple[str, str, float]]:
    """The gaps of one try, each with its client and the role of the silent node."""

    # A node that has just returned still reports the leaders from before its fault.
    for node in cluster.node_ids:
        wait_until(
            partial(is_whole, cluster.address(node)),
            "the preferred leaders are back",
            seconds_max=WAIT_SECONDS_MAX,
            pause_seconds=0.2,
        )
    led_by = [cluster.leader(TOPIC, index) for index in range(PARTITIONS)]
    wait_written(probes, time.monotonic() + 1 + random.random())  # out of step with heartbeats
    with harm(fault, cluster, network) as victim:
        began_at = time.monotonic()
        wait_written(probes, began_at + FAULT_SECONDS_MIN)
        window = (began_at, time.monotonic())
    for probe in probes:
        gaps = [longest_gap(times, window) for times in probe.times]
        yield probe.client, "leads", gaps.pop(led_by.index(victim))
        yield probe.client, "follows", max(gaps)
    cluster.wait_serving(victim)


def main() -> None:
    parser = Parser("silence", __doc__)
    parser.add_argument(
        "--only", default="isolated broker,isolated controller", help=f"of {','.join(FAULTS)}"
    )
    parser.add_argument("--clients", default=",".join(CLIENTS))
    options = parser.parse_args()
    faults, clients = options.only.split(","), options.clients.split(",")
    if unknown := (set(faults) - set(FAULTS)) | (set(clients) - set(CLIENTS)):
        parser.error(f"there is no {', '.join(sorted(unknown))}")
    logging.disable()  # the clients report every time-out
    figures = Figures()
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-silence-")))
        network = stack.enter_context(Network(3, folder))
        network.enter(namespaces.CLIENTS)
        cluster = stack.enter_context(HostedCluster(network, folder, {}))
        create_topic(cluster.bootstrap, TOPIC, PARTITIONS)
        probes = [stack.enter_context(Probe(client, cluster.bootstrap)) for client in clients]
        for fault in faults * options.rounds:
            for client, role, seconds in try_fault(fault, cluster, network, probes):
                figures.note(f"{fault} that {role}", seconds, "s", client)
        print(told_by_logs([cluster.log(node) for node in cluster.node_ids]))
    parser.report(options, "silence", figures)


if __name__ == "__main__":
    main()
