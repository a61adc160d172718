"""The conditional append, on a partition in memory whose commits the test releases."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.generated.gateway_pb2 import SchemaRecord, SchemasRequest
from broker.schemas.leader import SchemasTopicLeader
from ottla.core.errors import ProtocolError
from ottla.record.batch import patch_offset_and_epoch, read_header
from storage.config import LogConfig
from tests.support.waiting import async_wait_until


class Partition:
    topic, is_leader, leader_epoch = "_schemas", True, 0
    start_offset = epoch_start_offset = log_end_offset = high_watermark = 0
    consumer_view = property(lambda self: self)
    last_stable_offset = property(lambda self: self.high_watermark)

    def __init__(self):
        self.usable_log = SimpleNamespace(config=LogConfig(cleanup_policy=frozenset({"compact"})))
        self.batches, self.replicates, self.now_ms = [], asyncio.Event(), 0
        self.replicates.set()
        clock = SimpleNamespace(timestamp_ms=lambda: self.now_ms)
        self.leader = SchemasTopicLeader(clock, lambda _: asyncio.sleep(0))

    def append(self, batch, **_):
        patch_offset_and_epoch(batch, 0, base_offset=self.log_end_offset, leader_epoch=0)
        self.batches.append(bytes(batch))
        self.log_end_offset = read_header(batch).next_offset
        return SimpleNamespace(last_offset=self.log_end_offset - 1)

    async def wait_committed(self, next_offset, _):
        await self.replicates.wait()
        self.high_watermark = max(self.high_watermark, next_offset)

    def read(self, offset, *_, **__):
        data = b"".join(self.batches[offset : self.high_watermark])
        return SimpleNamespace(read=lambda: data, end_offset=self.high_watermark)

    def aborted_transactions(self, *_):
        return []

    def ask(self, after=None, key=None, **fields):
        request = SchemasRequest(records=[SchemaRecord(key=key)] if key else [], **fields)
        if after is not None:
            request.log_id, request.offset = after.log_id, after.next_offset
        return asyncio.ensure_future(self.leader.serve(bytes(16), self, request))


def keys(response):
    return b"".join(one.key for one in response.records)


def run(story):
    return lambda: asyncio.run(story())


@run
async def test_one_of_two_appends_at_a_position_wins_and_the_other_gets_its_record():
    log = Partition()
    start = await log.ask()
    first, second = await asyncio.gather(log.ask(start, b"a"), log.ask(start, b"b"))
    assert (first.is_appended, second.is_appended, keys(second)) == (True, False, b"a")
    assert not second.records[0].HasField("value")


@run
async def test_nobody_sees_a_record_before_it_is_committed():
    log = Partition()
    log.replicates.clear()
    writing = log.ask(key=b"a")
    await async_wait_until(lambda: log.batches, pause_seconds=0)
    assert (keys(await log.ask()), writing.done()) == (b"", False)
    log.leader_epoch, log.epoch_start_offset = 1, 1  # its predecessor may have acknowledged it
    reading = log.ask()
    await asyncio.sleep(0)
    log.replicates.set()
    assert keys(await reading) == b"a"


@run
async def test_a_retry_finds_the_records_of_its_lost_attempt_after_a_failover():
    log = Partition()
    start = await log.ask(key=b"a")
    await log.ask(start, b"b")
    log.leader_epoch += 1
    assert (await log.ask(start, b"b", is_retry=True)).is_appended
    assert not (await log.ask(start, b"c", is_retry=True)).is_appended
    assert len(log.batches) == 2


@run
async def test_a_reader_starts_again_before_it_can_miss_a_tombstone():
    log = Partition()
    end = await log.ask(key=b"a")
    assert keys(await log.ask(end)) == b""
    log.now_ms += log.usable_log.config.delete_retention_ms
    assert keys(await log.ask(end)) == b"a"


@run
async def test_the_loser_of_a_race_has_the_next_turn():
    log = Partition()
    start = await log.ask()
    end = await log.ask(start, b"a", sender_id=1)
    await log.ask(start, b"b", sender_id=2)
    await asyncio.gather(log.ask(end, b"c", sender_id=1), log.ask(end, b"b", sender_id=2))
    assert keys(await log.ask()) == b"ab"


@run
async def test_nothing_is_written_where_retention_would_delete_it():
    log = Partition()
    log.usable_log.config = LogConfig()
    with pytest.raises(ProtocolError, match="cleanup.policy=compact"):
        await log.ask(key=b"a")
