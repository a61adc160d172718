"""An outbox on SQLite without an ORM."""

import asyncio
import re
import sqlite3
import threading
import urllib.request
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, TopicPartition

from ottla.app import App
from ottla.app.interfaces import Services
from ottla.app.relay import runner
from ottla.app.relay.publisher import Publisher
from ottla.app.relay.tables import INSERT, NewEvent, Tables
from tests.support.waiting import wait_until

TABLES = """
CREATE TABLE IF NOT EXISTS ottla_outbox (
    id INTEGER PRIMARY KEY, event_id, topic, record_key, record_value, headers, timestamp_ms
);
CREATE TABLE IF NOT EXISTS ottla_outbox_relay (id INTEGER PRIMARY KEY, name, owner, beat);
"""


class Shop:
    """A database and a topic. SQLite uses the ids of deleted rows again here."""

    def __init__(self, cluster, file, name="shop"):
        self.cluster, self._file = cluster, file
        self.app = App(name, bootstrap=cluster.bootstrap)
        self.topic = cluster.fresh_topic(partitions=1, settings={"max.message.bytes": 10_000})
        with closing(sqlite3.connect(file)) as connection:
            connection.executescript(TABLES)

    def execute(self, statement, parameters=()):
        with closing(sqlite3.connect(self._file, timeout=60, isolation_level=None)) as connection:
            return connection.execute(statement, parameters).fetchall()

    def add(self, value, key="a", topic=None, timestamp_ms=None, format=None):
        event = NewEvent(self.app, topic or self.topic, value, key, None, timestamp_ms, format)
        self.execute(INSERT, event.build_row_blocking())

    def waiting(self):
        return len(self.execute("SELECT id FROM ottla_outbox"))

    @contextmanager
    def relay(self, execute=None, **options):
        services = Services(*self.app._linked(), self.app._registry)
        relay = runner.Relay(self.app.name, services, execute or self.execute, **options)
        asyncio.run(relay.start())
        try:
            yield relay
        finally:
            asyncio.run(relay.stop(5))

    def publisher(self, execute=None):
        tables = Tables(execute or self.execute)
        publisher = Publisher(self.app._linked()[0], self.topic, tables, threading.Event())
        publisher.open()
        return closing(publisher)

    def oldest(self):
        return Tables(self.execute).oldest(100, [], [])

    def drain(self, left=0, **options):
        with self.relay(**options) as relay:
            wait_until(lambda: self.waiting() == left, relay.problem)

    def lag(self):
        """Of all groups in the topic, as the broker's metrics have it."""
        with urllib.request.urlopen(f"http://{self.cluster.http_address(1)}/metrics") as response:
            pattern = rf'ottla_group_lag_records{{.*"{self.topic}".*}} (.+)'
            return [float(one) for one in re.findall(pattern, response.read().decode())]

    def close(self):
        self.app._unlink()

    def values(self, topic=None, isolation="read_committed"):
        """All committed values. A last record shows that no transaction hides any."""
        self.app.send_sync(topic or self.topic, "end")
        settings = {"group.id": "test", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        settings["isolation.level"] = isolation
        with closing(Consumer({**self.cluster.client_config, **settings})) as consumer:
            consumer.assign([TopicPartition(topic or self.topic, 0, 0)])
            return list(iter(lambda: consumer.poll(60).value().decode("latin-1"), "end"))
