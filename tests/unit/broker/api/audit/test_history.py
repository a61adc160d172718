"""The default audit log: what it records, and what it does while it cannot be written."""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from broker.api.audit import audit_queue
from broker.api.audit.changes import CHANGE_SPECS
from broker.api.audit.entry import AuditEntry
from broker.api.audit.history import CHANGING_APIS, ChangeHistory, ResetDetector
from broker.api.audit.unwritten import UnwrittenCountFile
from broker.api.handlers import handlers
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.archive.restore.restoring import _check_request
from broker.coordinators.groups.consumer.step import matching_topics
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC, START_CLIENT_ID
from ottla.core.levels import Level
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.backup import RestoreRequest
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.virtual_time import on_virtual_time

CHANGE = AuditEntry("User:a", None, "h", "CLIENTS", "DELETE_TOPICS", "DELETE", "TOPIC", "orders")


class Broker:
    """A history, and the topic to which it writes."""

    def __init__(self, vfs: MemoryVfs | None = None) -> None:
        self.vfs = vfs or MemoryVfs()
        self.vfs.mkdirs("/data")
        count_file = UnwrittenCountFile(self.vfs, lambda: ["/data"])
        self.entries: list[dict[str, Any]] = []
        self.is_disk_full = False
        self.level = Level.AUDIT_TOPIC
        self.history = ChangeHistory(self._write, lambda: self.level, ManualClock(), 1, count_file)

    async def _write(self, lines: Sequence[bytes]) -> int:
        if self.is_disk_full:
            raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR)
        self.entries += map(json.loads, lines)
        return len(lines)

    def note(self, **fields: Any) -> None:
        self.history.queue.note(dataclasses.replace(CHANGE, **fields))


@asynccontextmanager
async def running(vfs: MemoryVfs | None = None) -> AsyncIterator[Broker]:
    broker = Broker(vfs)
    task = asyncio.create_task(broker.history.queue.run())
    yield broker
    await broker.history.queue.flush()
    task.cancel()
    await asyncio.wait([task])


def test_every_api_that_changes_something_is_recorded() -> None:
    assert CHANGE_SPECS.keys() == CHANGING_APIS


def test_ordinary_clients_do_not_load_the_audit_log() -> None:
    history, plain = Broker().history, handlers(telemetry=False)
    for before, after in zip(plain, history.wrap_handlers(plain), strict=True):
        if before.api_key in (ApiKey.PRODUCE, ApiKey.FETCH):
            assert after is before
        elif before.api_key in (ApiKey.METADATA, ApiKey.OFFSET_COMMIT):
            after.load()
    assert "audit" not in vars(history)


@on_virtual_time
async def test_refusals_failures_and_the_purges_of_kafka_streams_are_left_out() -> None:
    async with running() as broker:
        broker.note(error=ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        broker.note(error=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        broker.note(api="DELETE_RECORDS", resource_name="shop-totals-repartition")
        broker.note(error=ErrorCode.REQUEST_TIMED_OUT)
        broker.note(api="DELETE_RECORDS")
    assert [entry["result"] for entry in broker.entries] == ["unknown", "allowed"]


@on_virtual_time
async def test_the_preferred_elections_of_a_start_are_left_out() -> None:
    async with running() as broker:
        for client_id in (START_CLIENT_ID, "ottla"):
            for kind in ("PREFERRED", "UNCLEAN"):
                broker.note(
                    api="ELECT_LEADERS", client_id=client_id, change={"election_type": kind}
                )
    assert [entry["client_id"] for entry in broker.entries] == [START_CLIENT_ID, "ottla", "ottla"]


@on_virtual_time
async def test_recording_begins_when_the_level_is_finalized() -> None:
    async with running() as broker:
        broker.level = Level.AUDIT_TOPIC - 1
        broker.note(resource_name="before")
        broker.level = Level.AUDIT_TOPIC
        broker.note(resource_name="after")
    assert [entry["resource_name"] for entry in broker.entries] == ["after"]


@on_virtual_time
async def test_a_history_that_was_full_reports_how_many_entries_it_dropped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(audit_queue, "UNWRITTEN_BYTES_MAX", 3 * len(CHANGE.line(0, 1)) + 50)
    async with running() as broker:
        broker.is_disk_full = True
        for _ in range(10):
            broker.note()
        await broker.history.queue.flush()
        assert broker.entries == []
        broker.is_disk_full = False
    assert [entry["api"] for entry in broker.entries] == [*["DELETE_TOPICS"] * 3, "AUDIT_LOG"]
    assert broker.entries[-1]["change"] == {"lost_entries": 7}
    assert broker.history.queue.lost == 7


async def next_count() -> None:
    """Wait until the queue has stored its number of unwritten entries."""
    await asyncio.sleep(2 * audit_queue.COUNT_STORED_EVERY_SECONDS)


@on_virtual_time
async def test_entries_that_wait_at_stops_are_reported_once_after_a_later_start() -> None:
    vfs = MemoryVfs(capacity=0)
    for _ in range(2):
        async with running(vfs) as broker:
            broker.is_disk_full = True
            broker.note()
            await broker.history.queue.flush()
            broker.history.queue.flush = lambda: asyncio.sleep(0)
            broker.note()  # at the last moment
    for expected in ([{"lost_entries": 4}], []):
        async with running(vfs) as broker:
            await next_count()
        assert [entry["change"] for entry in broker.entries] == expected
        assert bool([*broker.history.queue.problems()]) == bool(expected)
        assert vfs.listdir("/data") == []


@on_virtual_time
async def test_waiting_entries_are_counted_on_the_disk_before_a_kill_and_until_written() -> None:
    async with running() as broker:
        broker.is_disk_full = True
        for count in (1, 2):
            broker.note()
            await next_count()
            assert UnwrittenCountFile(broker.vfs, lambda: ["/data"]).load() == count
        broker.is_disk_full = False
        await broker.history.queue.flush()
        await next_count()
        assert broker.vfs.listdir("/data") == []
    assert [entry["api"] for entry in broker.entries] == ["DELETE_TOPICS"] * 2


def test_another_log_directory_stores_the_count_if_the_first_one_fails() -> None:
    vfs, folders = MemoryVfs(), ["/one", "/two"]
    for folder in folders:
        vfs.mkdirs(folder)
    count_file = UnwrittenCountFile(vfs, lambda: folders)
    assert count_file.store(1)
    vfs.fail("rename", errno.EIO, path="/one")
    assert count_file.store(2)
    assert UnwrittenCountFile(vfs, lambda: folders).load() == 2


@pytest.mark.parametrize(
    ("client_id", "software", "recorded"),
    [
        ("billing", "ottla-python/0.10.0", 3),
        ("ottla-console", "", 3),
        ("ottla-http", "", 3),
        ("adminclient-1", "apache-kafka-java/4.1.0", 3),
        ("consumer-billing-1", "apache-kafka-java/4.1.0", 0),
        ("rdkafka", "confluent-kafka-python/2.12.0", 1),
        (None, "", 1),
    ],
)
def test_each_commit_of_a_tool_is_recorded_and_at_most_the_first_of_a_consumer(
    client_id: str | None, software: str, recorded: int
) -> None:
    resets = ResetDetector()
    for _ in range(2):  # each run of a tool has a new connection
        session = Session("c-1", "CLIENTS")
        session.client_software = software
        context = RequestContext(ApiKey.OFFSET_COMMIT, 9, 1, client_id, session)
        for group in ("billing", "shipping"):
            assert sum(resets.may_be_reset(context, group) for _ in range(3)) == recorded


def test_a_subscription_to_all_topics_omits_the_audit_topic() -> None:
    assert matching_topics(".*", ["orders", AUDIT_TOPIC]) == ("orders",)


def test_a_restore_cannot_write_the_audit_topic() -> None:
    with pytest.raises(ProtocolError, match="only brokers write"):
        _check_request(RestoreRequest(topic="orders", new_name=AUDIT_TOPIC))
    _check_request(RestoreRequest(topic=AUDIT_TOPIC, new_name="old-audit"))
