"""The sizes and the rates that a broker reports of its replicas, and the forecasts of its disks."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from broker.api.handlers.calls.logs import report_activity, report_forecasts
from broker.api.handlers.calls.serving import CallContext
from broker.mirror.copying.batches import build_gap_batches
from broker.replication.leader.copied_batches import append_mirrored
from ottla.protocol.api import ApiKey
from ottla.protocol.calls import table
from ottla.protocol.calls.activity import ActivityQuestion, DiskTrend
from ottla.protocol.calls.call import NoArguments
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch
from tests.support.broker.authorizer import Refusing
from tests.support.broker.partitions import Host, batch_of, lead


@pytest.fixture
def host():
    return Host()


@pytest.fixture
def partition(host):
    return host.partition()


@pytest.fixture
def context(fake_broker, host, partition):
    services = SimpleNamespace(
        authorizer=fake_broker.services.authorizer,
        clock=host.clock,
        replicas=SimpleNamespace(partitions=(partition,), log_manager=host.logs),
    )
    session = fake_broker.context(ApiKey.OTTLA_CALL, 0).session
    return CallContext(services, session, table.LOGS_ACTIVITY, validate_only=True)


def report(context, topics=None):
    return asyncio.run(report_activity(context, ActivityQuestion(topics)))


def write(host, partition, seconds):
    for _ in range(seconds):
        partition.append(batch_of(b"a", b"b", b"c"), acks=1)
        host.clock.advance(1_000)


@pytest.mark.parametrize("seconds", [1, 9, 10, 25, 61])
def test_a_leader_reports_its_size_and_its_rate(context, host, partition, seconds):
    write(host, partition, seconds)
    found, size = report(context), len(batch_of(b"a", b"b", b"c"))
    assert (found.topics, found.partitions) == (("topic",), (0,))
    assert found.size_bytes == (seconds * size,)
    assert (found.records_per_second, found.bytes_per_second) == ((3,), (size,))


def test_the_rate_is_zero_twenty_seconds_after_the_last_write(context, host, partition):
    write(host, partition, 15)
    host.clock.advance(20_000)
    assert report(context).records_per_second == (0,)


def test_a_follower_reports_nothing_and_as_leader_only_its_own_writes(context, host, partition):
    lead(partition, 2, 1)
    partition.log.append_as_follower(batch_of(*[b"copy"] * 500, leader_epoch=1))
    host.clock.advance(8_000)
    assert report(context).topics == ()
    lead(partition, 1, 2)
    write(host, partition, 2)
    assert report(context).records_per_second == (3,)


def test_markers_retries_and_gaps_are_no_records(context, partition):
    for _ in range(2):
        batch = build_batch([(None, b"v", (), 0)], producer_id=7, producer_epoch=0, base_sequence=0)
        partition.append(memoryview(batch), acks=1)
    marker = end_transaction_batch(8, 0, 0, is_commit=True, timestamp_ms=0)
    partition.append(memoryview(marker), acks=1, internal=True)
    before = report(context)
    append_mirrored(partition, bytearray(build_gap_batches(2, 10**6, 0)), record_count=0)
    assert before.records_per_second == report(context).records_per_second == (1,)
    assert before.bytes_per_second == report(context).bytes_per_second


def test_mirrored_records_are_writes(context, partition):
    append_mirrored(partition, bytearray(batch_of(b"a", b"b", leader_epoch=0)), record_count=2)
    assert report(context).records_per_second == (2,)


def test_only_the_topics_that_were_asked_for_and_may_be_described_are_reported(context):
    assert (report(context, ("topic",)).topics, report(context, ("b",)).topics) == (("topic",), ())
    context.services.authorizer = Refusing("topic")
    assert report(context).topics == report(context, ("topic",)).topics == ()


def test_a_disk_that_refuses_writes_is_full_whatever_its_history(context, host):
    def forecast():
        (only,) = asyncio.run(report_forecasts(context, NoArguments()))
        return only.trend, only.full_in_ms

    assert forecast() == (DiskTrend.UNKNOWN, None)
    host.logs.directories[0].free_space.refused()
    assert forecast() == (DiskTrend.FULL, 0)
