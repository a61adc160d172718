"""The direct codec of Produce gives the same results as the generated one, with real partitions."""

from __future__ import annotations

import asyncio
import errno
import functools
import random
import re
import struct
from dataclasses import replace
from types import SimpleNamespace

import pytest

from broker.api import resolved
from broker.api.handlers import produce
from broker.api.network.buffer_pool import POOLED_BUFFER_BYTES
from broker.api.network.connection import Connection
from broker.api.network.direct_produce import VERSIONS, DirectProduce
from broker.api.network.dispatch import Dispatcher
from broker.api.quotas.table import QuotaKind
from broker.coordinators.transactions.admission import TransactionVerifier
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.protocol.messages.produce_response import ProduceResponse
from ottla.record.build import build_batch
from tests.support.broker.connection_fakes import FakeQuotas, Fixture
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host, batch_of, lead
from tests.support.storage.disk import hold_writes, write
from tests.support.turns.measuring import frame_of
from tests.support.waiting import SECONDS_MAX

TOPIC_ID, OTHER_ID = b"t".ljust(16, b"."), b"u".ljust(16, b".")


def on_a_loop(test):
    @functools.wraps(test)
    def run(**arguments) -> None:
        asyncio.run(test(**arguments))

    return run


def request(version=9, *, acks=-1, value=b"v", timeout_ms=2**31 - 1, index=0) -> bytes:
    topic = TopicProduceData("t", TOPIC_ID, [PartitionProduceData(index, batch_of(value))])
    return frame_of(ApiKey.PRODUCE, version, ProduceRequest(None, acks, timeout_ms, [topic]))


def several(version, *values, transactional_id=None, **producer) -> bytes:
    """Two topics, which the fake broker serves from one log."""
    batches = [build_batch([(None, value, (), 1_700_000_000_000)], **producer) for value in values]
    first, *rest = [PartitionProduceData(0, batch) for batch in batches]
    topics = [TopicProduceData("t", TOPIC_ID, [first]), TopicProduceData("u", OTHER_ID, rest)]
    request = ProduceRequest(transactional_id, -1, 30_000, topics if rest else topics[:1])
    return frame_of(ApiKey.PRODUCE, version, request)


class Broker(Fixture):
    """One connection to a partition whose disk writes only in `write`."""

    def __init__(self, *, is_short=True, quotas=None, authorizer=None, **partition) -> None:
        super().__init__(print)
        fake_broker, self.disks = FakeBroker(), Host()
        fake_broker.add_topic("t")
        self.partition = self.disks.partition(**{"replicas": (1,), **partition})
        self.partition.topic, self.partition.topic_id = "t", TOPIC_ID
        fake_broker.add_topic("u")
        for key in ("t", TOPIC_ID, "u", OTHER_ID):
            fake_broker.partitions[key, 0] = self.partition
        self.log, self.services = hold_writes(self.partition.usable_log), fake_broker.services
        self.services.authorizer = authorizer or self.services.authorizer
        self.services.admissions = TransactionVerifier(
            SimpleNamespace(admit=self.admit), verifies=True
        )
        spec = produce.HANDLER if is_short else replace(produce.HANDLER)
        self.host.dispatcher = Dispatcher([spec], self.services, quotas)
        self.host.start_task = asyncio.ensure_future
        self.connection = Connection(self.host, "CLIENTS", "c-1")
        self.connect()

    def admit(self, transactional_id, producer_id, producer_epoch, partitions, verify_only):
        code = ErrorCode.NONE if transactional_id == "open" else ErrorCode.PRODUCER_FENCED
        admitted = asyncio.get_running_loop().create_future()
        admitted.set_result(dict.fromkeys(partitions, code))
        return admitted

    def is_direct(self) -> bool:
        return {type(slot) for slot in self.connection.responses.slots} == {DirectProduce}

    async def write(self) -> None:
        while (busy := self.connection.session.busy) is not None:  # for an unknown partition
            await busy
            await asyncio.sleep(0)
        for _ in range(4):
            await asyncio.sleep(0)
        write(self.log)
        for _ in range(4):
            await asyncio.sleep(0)

    def responses(self, version=9) -> list[ProduceResponse]:
        data, found = b"".join(self.transport.written), []
        while data:
            end = 4 + int.from_bytes(data[:4])
            found.append(ProduceResponse.decode(data[:end], version, 8 + (version >= 9)))
            data = data[end:]
        return found

    def codes(self, version=9) -> list[int]:
        return [r.responses[0].partition_responses[0].error_code for r in self.responses(version)]

    def stored(self) -> bytes:
        return self.log.active_segment.file.pread(self.log.size_bytes, 0)

    def outcome(self):
        return (
            b"".join(self.transport.written),
            self.transport.is_closing(),
            self.stored(),
            [*self.host.dispatcher.router.requests()],
            self.services.errors.counts,
        )

    def waits(self) -> tuple[int, int, int]:
        return (
            len(self.partition.requests._waiters),
            len(self.services.deadlines),
            self.host.account.requests,
        )


async def compare(*frames: bytes, meanwhile=None, **options) -> Broker:
    both = Broker(**options), Broker(is_short=False, **options)
    for broker in both:
        broker.feed(b"".join(frames))
        if meanwhile is not None:
            meanwhile(broker)
        await broker.write()
    assert both[0].outcome() == both[1].outcome()
    return both[0]


@pytest.mark.parametrize("acks", [-1, 1])
@pytest.mark.parametrize("version", VERSIONS)
@on_a_loop
async def test_each_version_gets_the_handlers_bytes_after_the_write(version, acks) -> None:
    kinds = []

    def look(broker: Broker) -> None:
        assert broker.transport.written == []
        kinds.append(broker.is_direct())

    sizes = (1, 57, 58, 59, 16_311, 16_312, 16_313, 200_000)  # around the lengths of a varint
    frames = [request(version, acks=acks, value=bytes(size)) for size in sizes]
    configs = {"message.timestamp.type": "LogAppendTime"}
    broker = await compare(*frames, meanwhile=look, configs=configs)
    assert kinds == [True, False]
    assert (broker.codes(version), broker.waits()) == ([0] * len(sizes), (0, 0, 0))


@pytest.mark.parametrize("version", [7, 8, 10, 13])
@pytest.mark.parametrize(
    ("code", "options"),
    [
        ("NOT_LEADER_OR_FOLLOWER", {"leader_id": 2, "replicas": (1, 2)}),
        ("NOT_ENOUGH_REPLICAS", {"replicas": (1, 2), "isr": (1,), "min_insync": 2}),
        ("INVALID_TOPIC_EXCEPTION", {"internal": True}),
        ("MESSAGE_TOO_LARGE", {"configs": {"max.message.bytes": "62"}}),
        ("INVALID_RECORD", {"configs": {"cleanup.policy": "compact"}}),
        ("NOT_LEADER_OR_FOLLOWER", {"meanwhile": lambda one: lead(one.partition, 1, 1)}),
        (
            "KAFKA_STORAGE_ERROR",
            {"meanwhile": lambda one: one.disks.vfs.fail("write", errno.ENOSPC)},
        ),
    ],
)
@on_a_loop
async def test_errors_are_those_of_the_handler(version, code, options) -> None:
    broker = await compare(request(version), **options)
    assert (broker.codes(version), broker.waits()) == ([ErrorCode[code]], (0, 0, 0))
    await compare(request(version, acks=0), **options)


@pytest.mark.slow
@pytest.mark.parametrize("version", [7, 9, 13])
@on_a_loop
async def test_damaged_requests_are_treated_as_by_the_handler(version) -> None:
    rng, whole = random.Random(version), request(version)
    for position in range(14, len(whole)):
        changed = bytearray(whole)
        changed[position] ^= rng.choice((1, 2, 0x10, 0x80))
        if position not in range(18, 22):  # the time-out
            await compare(changed, whole)
        await compare(struct.pack(">i", position - 4) + whole[4:position], whole)


@pytest.mark.parametrize("position", [14, -3, -2, -1])
@on_a_loop
async def test_unknown_tagged_fields_are_skipped(position) -> None:
    whole = request()
    body = whole[4:position] + b"\x01\x07\x03\0\0\0" + whole[position:][1:]
    assert (await compare(struct.pack(">i", len(body)) + body)).codes() == [0]


@on_a_loop
async def test_refusals_do_not_overtake_a_response_that_waits() -> None:
    frames = request(), request(value=bytes(200)), request(acks=0), request(index=1), request()
    broker = await compare(*frames, configs={"max.message.bytes": "200"})
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert broker.codes() == [0, ErrorCode.MESSAGE_TOO_LARGE, unknown, 0]


@on_a_loop
async def test_only_acks_all_waits_for_a_follower_and_times_out() -> None:
    broker = Broker(replicas=(1, 2))
    broker.feed(request(acks=1) + request(timeout_ms=1))
    async with asyncio.timeout(SECONDS_MAX):
        while len(broker.codes()) < 2:
            await broker.write()
    assert (broker.codes(), broker.waits()) == ([0, ErrorCode.REQUEST_TIMED_OUT], (0, 0, 0))


@on_a_loop
async def test_a_batch_that_a_full_disk_refuses_at_once_is_not_acknowledged() -> None:
    broker = Broker()
    broker.disks.vfs.fail("write", errno.ENOSPC)
    broker.log.directory.writer.write_now_if_single_append = lambda: write(broker.log)
    broker.feed(request(acks=1))
    assert (broker.codes(), broker.waits()) == ([ErrorCode.KAFKA_STORAGE_ERROR], (0, 0, 0))


@on_a_loop
async def test_a_client_that_leaves_leaves_no_wait_behind() -> None:
    broker = Broker()
    broker.feed(request() + request(acks=1))
    assert broker.waits()[0] == 2
    broker.connection.connection_lost(None)
    assert broker.waits() == (0, 0, 0)
    await broker.write()
    assert (broker.log.written_end_offset, broker.transport.written) == (2, [])


@pytest.mark.parametrize("version", [9, 13])
@on_a_loop
async def test_a_right_that_is_revoked_ends_with_the_next_request(version) -> None:
    rights = {("WRITE", "TOPIC", "t")}

    def allows(_, operation, resource, name) -> bool:
        return (operation.name, resource.name, name) in rights

    broker = Broker(authorizer=SimpleNamespace(allows_all=False, allows=allows))
    broker.feed(request(version))
    rights.clear()
    broker.feed(request(version))
    await broker.write()
    assert broker.codes(version) == [0, ErrorCode.TOPIC_AUTHORIZATION_FAILED]
    assert broker.log.log_end_offset == 1


async def compare_direct(frame: bytes, **options) -> Broker:
    kinds = []
    broker = await compare(frame, meanwhile=lambda one: kinds.append(one.is_direct()), **options)
    assert (kinds, broker.waits()) == ([True, False], (0, 0, 0))
    return broker


@pytest.mark.parametrize("version", VERSIONS)
@on_a_loop
async def test_a_quota_applies(version) -> None:
    broker = await compare_direct(request(version), quotas=FakeQuotas(QuotaKind.PRODUCE, 70))
    assert broker.responses(version)[0].throttle_time_ms == 70


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("middle", [b"b", bytes(300)], ids=["fits", "too-large"])
@on_a_loop
async def test_each_batch_of_a_request_gets_its_own_result(version, middle) -> None:
    frame = several(version, b"a", middle, b"c")
    broker = await compare_direct(frame, configs={"max.message.bytes": "200"})
    topics = broker.responses(version)[0].responses
    offsets = [[one.base_offset for one in topic.partition_responses] for topic in topics]
    assert offsets == ([[0], [1, 2]] if middle == b"b" else [[0], [-1, 1]])


@on_a_loop
async def test_a_request_continues_at_the_batch_that_has_to_wait() -> None:
    broker = Broker()
    writer, append = broker.log.directory.writer, broker.log.append_as_leader
    writer.catch_up = lambda: asyncio.sleep(0)

    def fall_behind(*arguments, **named):
        appended, writer.is_behind = append(*arguments, **named), True
        return appended

    broker.log.append_as_leader = fall_behind
    broker.feed(several(9, b"first", b"second") + request(value=b"third"))
    assert (broker.log.log_end_offset, broker.connection.session.busy.done()) == (1, False)
    async with asyncio.timeout(SECONDS_MAX):
        while len(broker.responses()) < 2:
            await broker.write()
    assert re.findall(rb"first|second|third", broker.stored()) == [b"first", b"second", b"third"]


@pytest.mark.parametrize("version", [7, 9, 13])
@pytest.mark.parametrize(
    ("transactional_id", "code"), [("open", "NONE"), ("old", "INVALID_PRODUCER_EPOCH")]
)
@on_a_loop
async def test_a_transactional_batch_waits_for_its_coordinator(version, transactional_id, code):
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    frame = several(version, b"a", transactional_id=transactional_id, **producer)
    broker = await compare_direct(frame)
    assert broker.codes(version) == [ErrorCode[code]]


@pytest.mark.parametrize("missing", ["TOPIC", "TRANSACTIONAL_ID"])
@on_a_loop
async def test_each_topic_and_the_transactional_id_need_their_right(missing) -> None:
    def allows(_, operation, resource, name) -> bool:
        return resource.name != missing or name == "t"

    authorizer = SimpleNamespace(allows_all=False, allows=allows)
    frame = several(13, b"a", b"b", transactional_id="open")
    broker = await compare(frame, authorizer=authorizer)
    (refused,) = broker.responses(13)[0].responses[1].partition_responses
    assert refused.error_code == ErrorCode[f"{missing}_AUTHORIZATION_FAILED"]
    assert broker.log.log_end_offset == (missing == "TOPIC")


@pytest.mark.parametrize("invalidates", [True, False])
@on_a_loop
async def test_a_new_quota_reaches_an_open_connection(invalidates) -> None:
    """Without the invalidation, the checked mode finds the stale route."""
    quotas = FakeQuotas(QuotaKind.FETCH, 70)
    broker = Broker(quotas=quotas)
    broker.feed(request())
    quotas.kinds = frozenset({QuotaKind.PRODUCE})
    if invalidates:
        resolved.invalidate()
    broker.feed(request())
    await broker.write()
    throttles = [one.throttle_time_ms for one in broker.responses()]
    assert throttles == ([0, 70] if invalidates else [0])


@pytest.mark.parametrize("size", [10, POOLED_BUFFER_BYTES - 200, 2 * POOLED_BUFFER_BYTES])
@on_a_loop
async def test_later_requests_do_not_change_a_batch_that_waits_for_the_disk(size) -> None:
    broker, values = Broker(), [bytes([number]) * size for number in range(3)]
    for value in values:
        broker.feed(request(value=value))
    await broker.write()
    batches = (batch_of(value, base_offset=n, leader_epoch=0) for n, value in enumerate(values))
    assert broker.stored() == b"".join(batches)
