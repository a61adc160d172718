"""The relay on SQLite without an ORM, and Django and SQLAlchemy on a real PostgreSQL."""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from prometheus_client import REGISTRY

from ottla.app.relay import backlog, runner
from ottla.app.relay.publisher import Publisher
from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.app.outbox_shop import Shop
from tests.support.app.postgres import PG_CTL, Postgres
from tests.support.paths import ROOT
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, settings={"auto.create.topics.enable": False}) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster, tmp_path):
    shop = Shop(cluster, tmp_path / "shop.db")
    yield shop
    shop.close()


def test_events_that_were_sent_but_not_deleted_are_not_sent_again(shop):
    def crash(*_):
        raise OSError("killed before the delete")

    shop.add("1")
    with shop.publisher(crash) as first, pytest.raises(OSError, match="killed"):
        first.publish(shop.oldest())
    shop.add("2")
    with shop.publisher() as second:
        second.publish(shop.oldest())
    assert shop.values() == ["1", "2"]


def test_an_old_receipt_does_not_delete_a_new_event_with_the_same_id(shop):
    shop.add("1")
    with shop.publisher() as first:
        first.publish(shop.oldest())
    shop.add("2")
    with shop.publisher():
        assert [one.id for one in shop.oldest()] == [1]


def test_a_frozen_relay_is_replaced_and_repeats_nothing_when_it_wakes(shop, monkeypatch):
    frozen, awake = threading.Event(), threading.Event()

    def freeze_after_reading(statement, parameters):
        rows = shop.execute(statement, parameters)
        if rows and "record_value" in statement:
            frozen.set()
            awake.wait(60)
        return rows

    shop.add("1")
    with shop.relay(freeze_after_reading) as old:
        assert frozen.wait(60)
        monkeypatch.setattr(runner, "_SILENT_SECONDS", 0)
        assert "has waited" in old.problem()
        monkeypatch.setattr(runner, "LEASE_SECONDS", 0.5)
        with shop.relay():
            wait_until(lambda: not shop.waiting())
            monkeypatch.setattr(runner, "LEASE_SECONDS", 60)
            awake.set()
            wait_until(lambda: old._publisher is None)
            shop.add("2")
            wait_until(lambda: not shop.waiting())
    assert shop.values() == ["1", "2"]


def test_an_event_with_a_low_id_that_commits_late_is_sent(shop):
    shop.add("1")
    shop.execute("UPDATE ottla_outbox SET id = 100")
    with shop.relay():
        wait_until(lambda: not shop.waiting())
        shop.add("2")
        wait_until(lambda: not shop.waiting())
    assert shop.values() == ["1", "2"]


def test_a_refused_event_holds_back_only_its_key_and_is_reported(shop):
    for value, key in [("a1", "a"), ("x" * 20_000, "a"), ("a3", "a"), ("b1", "b"), ("c1", None)]:
        shop.add(value, key)
    shop.add("from the future", key=None, timestamp_ms=2**45)
    shop.add("c2", key=None)
    with shop.relay() as relay:
        wait_until(lambda: shop.waiting() == 3)
        assert "the row 2 of ottla_outbox" in relay.problem()
        shop.execute("DELETE FROM ottla_outbox WHERE id = 2")
        wait_until(lambda: shop.waiting() == 1 and "the row 6" in relay.problem())
        shop.execute("DELETE FROM ottla_outbox")
        wait_until(lambda: not shop.waiting() and relay.problem() is None)
    assert shop.values() == ["a1", "b1", "c1", "c2", "a3"]


def test_a_missing_topic_holds_back_only_its_own_events(shop):
    shop.add("1", topic="late")
    shop.add("2", key="b", topic="late")
    shop.add("other")
    with shop.relay() as relay:
        wait_until(lambda: shop.waiting() == 2)
        assert "topic late" in relay.problem()
        with Admin(shop.cluster.bootstrap) as admin:
            admin.create_topic("late", 1, 1)
        wait_until(lambda: not shop.waiting() and relay.problem() is None)
    assert shop.values("late") == ["1", "2"]


def test_a_relay_that_connects_but_cannot_send_has_a_problem(shop, monkeypatch):
    def fail(*_):
        failures.append(relay.problem())
        raise OSError("no right to commit")

    failures = []
    monkeypatch.setattr(Publisher, "publish", fail)
    monkeypatch.setattr(runner, "_FAILING_SECONDS", 0)
    with shop.relay() as relay:
        shop.add("1")
        wait_until(lambda: len(failures) > 1)
    assert "no right to commit" in failures[1]


def test_missing_tables_are_reported_with_advice(shop, monkeypatch):
    monkeypatch.setattr(runner, "_FAILING_SECONDS", 0)
    shop.execute("DROP TABLE ottla_outbox_relay")
    with shop.relay() as relay:
        wait_until(lambda: "run the migrations" in (relay.problem() or ""))


def test_a_topic_that_cannot_be_written_neither_delays_nor_copies_other_events(shop):
    audit = shop.cluster.fresh_topic(partitions=1)
    shop.add("opened", topic=audit)
    for number in range(3):
        shop.add(number)
    with shop.cluster.fail("Produce", "NOT_ENOUGH_REPLICAS", topic=audit), shop.relay() as relay:
        wait_until(lambda: shop.waiting() == 1)
        assert f"topic {audit}" in relay.problem()
    assert shop.values(isolation="read_uncommitted") == ["0", "1", "2"]


def test_a_damaged_row_holds_back_only_the_later_events_of_its_key(shop):
    for value in ("a1", "a2", "a3", "b1"):
        shop.add(value, value[0])
    shop.execute("UPDATE ottla_outbox SET headers = '{' WHERE id = 2")
    with shop.relay() as relay:
        wait_until(lambda: shop.waiting() == 2)
        assert "the row is damaged" in relay.problem()
        shop.execute("UPDATE ottla_outbox SET headers = '[]' WHERE id = 2")
        wait_until(lambda: not shop.waiting())
    assert shop.values() == ["a1", "b1", "a2", "a3"]


def test_apps_that_share_a_database_send_only_their_own_events(shop, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(backlog, "_ORPHANED_SECONDS", 0)
    with closing(Shop(shop.cluster, tmp_path / "shop.db", 'shop "2" ü%')) as other:
        shop.add("1")
        other.add("2")
        with other.relay():
            wait_until(lambda: "name='shop'" in caplog.text and shop.waiting() < 2)
            assert [one.value for one in shop.oldest()] == [b"1"]
            shop.drain()
        assert (shop.values(), other.values()) == (["1"], ["2"])


def test_the_gauges_show_the_backlog_and_the_group_shows_no_lag(shop, monkeypatch):
    def gauge(name):
        labels = {"outbox": "shop", "database": "main"}
        return REGISTRY.get_sample_value(f"ottla_app_outbox_{name}", labels)

    monkeypatch.setattr(backlog, "_INTERVAL_SECONDS_MIN", 0.05)
    for topic in (shop.topic, "missing", "missing"):
        shop.add("1", topic=topic)
    with shop.relay(database="main"):
        wait_until(lambda: gauge("events") == 2 and gauge("age_seconds"))
        shop.execute("DELETE FROM ottla_outbox")
        wait_until(lambda: gauge("events") == gauge("age_seconds") == 0)
    shop.app.send_sync(shop.topic, "of another producer")
    assert wait_until(shop.lag) == [0]


@pytest.mark.needs(PG_CTL)
def test_django_and_sqlalchemy_survive_dropped_connections_and_send_what_commits(cluster, tmp_path):
    """Each runs in its own process, since importing either changes how all listeners are called."""

    def check(library, database):
        topics = [cluster.fresh_topic(partitions=1) for _ in range(3)]
        return subprocess.run(
            [sys.executable, "-m", f"tests.support.app.{library}_checks", str(tmp_path), *topics],
            cwd=ROOT,
            env={**os.environ, **database.environment, "OTTLA_BOOTSTRAP": cluster.bootstrap},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    with Postgres() as database, ThreadPoolExecutor() as pool:
        for done in pool.map(check, ("django", "sqlalchemy"), (database, database)):
            assert done.returncode == 0, done.stdout + done.stderr
