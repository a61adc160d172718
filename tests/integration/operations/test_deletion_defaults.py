"""What default settings do against a deletion by mistake."""

from __future__ import annotations

import re

import confluent_kafka

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import Terminal, User, first_port
from tests.support.waiting import wait_until


def start(user: User) -> str:
    port = first_port(1)
    user.well("up", "--detach", "--brokers", "1", "--port", port)
    return f"127.0.0.1:{port}"


def test_a_deleted_topic_returns_beside_the_one_that_its_producer_created_again(user: User) -> None:
    bootstrap = start(user)
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "topic.metadata.refresh.interval.ms": 100, "log_level": 0}
    )

    def send(value: bytes) -> None:
        producer.produce("sales", value)
        assert producer.flush(30) == 0

    with Admin(bootstrap) as admin:
        admin.create_topic("sales", 1, 1, {"retention.ms": "-1"})
        send(b"a")
        send(b"b")
        admin.set_offsets("billing", {("sales", 0): 1})
        user.well("topic", "delete", "sales")
        (kept,) = admin.list_deleted_topics()
        assert kept.until_timestamp_ms - kept.deleted_timestamp_ms == 86_400_000
        send(b"c")
        assert "--as" in user.ottla("topic", "undelete", "sales").error
        assert "newer topic" in user.well("topic", "undelete", "sales", "--as", "before").error
        send(b"d")
        assert admin.committed_offsets("billing") == {("before", 0): 1}
    assert user.well("consume", "before", "--to-end").output.split() == ["a", "b"]
    assert user.well("consume", "sales", "--to-end").output.split() == ["c", "d"]

    note = user.well("topic", "delete", "before").error
    logs = user.folder / ".ottla" / "node-1" / "log"
    wait_until(lambda: [*logs.glob("before-*-kept")])
    (purge,) = re.findall(r"run 'ottla (.*?)'", note)
    user.well(*purge.split())
    wait_until(lambda: not [*logs.glob("before-*-kept")])


def test_a_test_cluster_keeps_no_deleted_topic() -> None:
    with Cluster(1) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("sales", 1, 1)
        admin.delete_topic("sales")
        assert not admin.list_deleted_topics()


def test_down_asks_on_a_terminal_before_it_stops_or_deletes_anything(user: User) -> None:
    def answer(text: str) -> int:
        terminal = Terminal(user, "down", "--delete")
        terminal.wait_for("[y/N]")
        terminal.type(text)
        return terminal.rest()

    start(user)
    assert answer("\n") == 1
    user.well("topic", "list")
    assert (answer("y\n"), (user.folder / ".ottla").exists()) == (0, False)
    start(user)
    assert Terminal(user, "down", "--delete", "--yes").rest() == 0
    assert not (user.folder / ".ottla").exists()
