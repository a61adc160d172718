"""What the relay reports, and how it sets up its clients, without a cluster."""

import json
import sqlite3
import threading
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import sqlalchemy

from ottla.app import App, SendError
from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.interfaces import Services
from ottla.app.relay import backlog, publisher
from ottla.app.relay.runner import Relay
from ottla.app.relay.tables import NewEvent, _event_from_row
from tests.support.app.outbox_shop import TABLES


def relay_on(execute):
    services = Services(Connection("shop", "localhost:1", {}), None, SchemaRegistry())
    return Relay("shop", services, execute)


@pytest.mark.parametrize("owner", [None, "", "killed"])
@pytest.mark.parametrize("written_ms", [1, 2**50])
def test_only_events_that_nobody_relays_are_a_problem(owner, written_ms, monkeypatch):
    def problem_at(seconds):
        monkeypatch.setattr(backlog, "time", SimpleNamespace(monotonic=lambda: seconds))
        database.execute("UPDATE ottla_outbox_relay SET beat = beat + 1 WHERE id = 1")
        relay._backlog._measure_count_and_age()
        return relay.problem()

    with closing(sqlite3.connect(":memory:")) as database:
        database.executescript(TABLES)
        for id, name, its_owner in ((1, "running", "alive"), (2, "old", owner)):
            database.execute(
                "INSERT INTO ottla_outbox VALUES (?, 'e', 't', NULL, NULL, ?, NULL)",
                (id, json.dumps([["ottla-outbox", f"{name} {written_ms}"]])),
            )
            if its_owner is not None:
                lease = id, f"{name}-outbox-0", its_owner
                database.execute("INSERT INTO ottla_outbox_relay VALUES (?, ?, ?, 0)", lease)
        relay = relay_on(lambda *arguments: database.execute(*arguments).fetchall())
        assert problem_at(0) is problem_at(59) is None
        assert (problem_at(60) is None) == (owner == "killed")
        assert "name='old'" in problem_at(120)
        database.execute("DELETE FROM ottla_outbox WHERE id = 2")
        assert problem_at(125) is problem_at(500) is None


def test_a_time_out_names_the_database(caplog):
    relay_on(None)._recover(TimeoutError())
    assert "the database did not respond in time" in caplog.text


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("SELECT missing WHERE :key", "OperationalError: no such column, code SQLITE_ERROR"),
        ("SELECT CAST(:key || x'ff' AS TEXT)", "OperationalError: Could not decode to UTF-8"),
        ("SELECT * FROM ottla_outbox WHERE :key", "run the migrations"),
    ],
)
def test_the_relay_reports_a_database_error_without_the_key(statement, expected, caplog):
    relay = relay_on(None)
    engine = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection, pytest.raises(Exception, match="Zaphod") as raised:
        connection.execute(sqlalchemy.text(statement), {"key": b"Zaphod"}).all()
    relay._recover(raised.value)
    relay._last_success_at -= 60
    for text in (caplog.text, relay.problem()):
        assert expected in text
        assert "Zaphod" not in text


def test_the_reason_for_a_damaged_row_quotes_no_column():
    damage = _event_from_row(1, "e", "t", None, None, "[]", "Zaphod").damage
    assert damage.startswith("ValueError")
    assert "Zaphod" not in damage


def test_the_relay_reports_a_failed_schema_request_without_the_value(monkeypatch):
    monkeypatch.setattr("ottla.app.relay.runner.complete", lambda value, *_: int(value))
    event = _event_from_row(1, "e", "t", None, b"Zaphod", '[["ottla-schema", []]]', None)
    with pytest.raises(publisher.Refused, match="its schema has no id") as raised:
        relay_on(None)._prepare_event(MagicMock(why_topic_unusable=lambda *_, **__: None), event)
    assert "Zaphod" not in str(raised.value)


def test_the_consumer_of_the_relay_avoids_the_deadlock_of_librdkafka(monkeypatch):
    for name in ("Consumer", "AdminClient", "_Producer", "_fetch_receipts"):
        monkeypatch.setattr(publisher, name, MagicMock())
    publisher.Publisher(Connection("a", "localhost:1", {}), "a", None, threading.Event()).open()
    assert publisher.Consumer.call_args.args[0]["metadata.recovery.strategy"] == "none"


@pytest.mark.parametrize("wrong", [0, 1.7e12, 1_767_225_600_000_000, 2**63])
def test_a_send_refuses_a_timestamp_that_is_not_in_milliseconds(wrong):
    with pytest.raises(SendError, match="milliseconds"):
        NewEvent(App("shop"), "t", "x", None, None, wrong, None, None)._try_build_row(0)
