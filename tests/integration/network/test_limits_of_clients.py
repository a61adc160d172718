"""A broker with clients that leak connections or producers."""

from __future__ import annotations

import contextlib
import json
import os
import resource
import socket
import time
import urllib.error
import urllib.request
from collections.abc import Iterator

import confluent_kafka
import pytest

from ottla.client import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.testing import Cluster
from tests.support.client.command_line import ottla
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="needs prlimit")
SETTINGS = {"ottla.producer.state.max.entries": 3, "ottla.producer.state.min.idle.ms": 60_000}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1, settings=SETTINGS) as started:
        problems(started)  # the first HTTP request opens files of libraries
        yield started


def connect(address: str, source: str = "") -> socket.socket:
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)), timeout=30, source_address=(source, 0))


def is_served(cluster: Cluster, source: str = "") -> bool:
    api_versions = bytes.fromhex("0000000a 0012 0000 00000001 0000")
    with contextlib.suppress(ConnectionError), connect(cluster.address(1), source) as connection:
        connection.sendall(api_versions)
        return bool(connection.recv(4))
    return False


def problems(cluster: Cluster) -> dict[str, str]:
    try:
        response = urllib.request.urlopen(f"http://{cluster.http_address(1)}/health/ready")
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return {one["kind"]: one["cause"] for one in json.load(response).get("problems", ())}


@contextlib.contextmanager
def descriptors_left(cluster: Cluster, count: int) -> Iterator[None]:
    pid = cluster.pid(1)
    before = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    limit = max(len(os.listdir(f"/proc/{pid}/fd")) + count, 0)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, before[1]))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, before)


def cpu_ticks(cluster: Cluster) -> int:
    with open(f"/proc/{cluster.pid(1)}/stat") as file:
        return sum(map(int, file.read().rpartition(")")[2].split()[11:13]))


def producer_of(cluster: Cluster) -> confluent_kafka.Producer:
    settings = {"enable.idempotence": True, "log_level": 0, "retry.backoff.max.ms": 100}
    return confluent_kafka.Producer({**cluster.client_config, **settings})


def test_leaked_connections_leave_descriptors_for_new_logs(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin, descriptors_left(cluster, 200):
        admin.create_topic("before", 1)
        assert admin.list_offsets({("before", 0): -1})
        with contextlib.ExitStack() as leaked:
            for _ in range(230):
                leaked.enter_context(connect(cluster.address(1)))
            assert not is_served(cluster)
            assert "connections are from 127.0.0.1" in problems(cluster)["out_of_descriptors"]
            admin.create_topic("orders", 20)
            assert len(admin.list_offsets({("orders", index): -1 for index in range(20)})) == 20
            assert is_served(cluster, "127.0.0.2")  # another address has its share
        wait_until(lambda: "out_of_descriptors" not in problems(cluster))
        assert is_served(cluster)
    assert "reserved for logs" in cluster.log(1)
    assert "Too many open files" not in cluster.log(1)


def test_leaked_http_connections_leave_descriptors_too(cluster: Cluster) -> None:
    with descriptors_left(cluster, 200), contextlib.ExitStack() as leaked:
        connections = [leaked.enter_context(connect(cluster.http_address(1))) for _ in range(230)]
        assert connections[0].recv(12) == b""
        problems(cluster)  # a probe gets its response, after all others were accepted
        assert is_served(cluster)


def test_the_listener_neither_spins_nor_ends_without_any_descriptor(cluster: Cluster) -> None:
    logged = len(cluster.log(1))
    with descriptors_left(cluster, -1_000_000), connect(cluster.address(1)):
        before, began_s = cpu_ticks(cluster), time.monotonic()
        wait_until(lambda: "cannot accept connections" in cluster.log(1)[logged:])
        time.sleep(1)  # the period in which CPU time is counted
        busy_s = (cpu_ticks(cluster) - before) / os.sysconf("SC_CLK_TCK")
        assert busy_s < 0.25 * (time.monotonic() - began_s)
    wait_until(lambda: is_served(cluster))


def test_a_host_gets_its_own_limit_at_run_time(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        everywhere = ConfigResource(ResourceKind.BROKER, "")
        name = "max.connections.per.ip.overrides"
        admin.alter_configs(everywhere, [ConfigChange(name, ConfigOperation.SET, "localhost:0")])
        wait_until(lambda: not is_served(cluster))
        admin.alter_configs(everywhere, [ConfigChange(name, ConfigOperation.DELETE, None)])
        assert is_served(cluster)
    ottla(cluster.bootstrap, f"config set {name}=localhost --all-brokers", code=1)
    ottla(cluster.bootstrap, "config set max.connections.per.ip=500 --all-brokers")


def test_a_new_producer_waits_while_the_producer_state_is_full(cluster: Cluster) -> None:
    topic = cluster.fresh_topic()
    *known, new = (producer_of(cluster) for _ in range(4))
    for producer in known:
        producer.produce(topic, b"known", partition=0)
        assert producer.flush(60) == 0
    wait_until(lambda: "refuses new" in problems(cluster).get("too_many_producers", ""))
    offsets: list[int] = []
    for _ in range(3):
        new.produce(topic, b"new", partition=0, on_delivery=lambda _, m: offsets.append(m.offset()))
        assert new.flush(0.2)
    known[0].produce(topic, b"known", partition=0)
    assert known[0].flush(60) == 0
    cluster.advance(minutes=2)
    assert new.flush(60) == 0
    assert offsets == [4, 5, 6]
    ottla(cluster.bootstrap, "config set producer.id.expiration.ms=3600000 --all-brokers")
