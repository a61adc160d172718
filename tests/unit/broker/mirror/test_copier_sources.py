"""The copier against sources that are old, tiered, far away or faulty."""

from __future__ import annotations

import pytest

from broker.mirror.copying.partition_copy import PartitionCopy
from broker.mirror.source import SourceError
from ottla.core.errors import ErrorCode
from tests.support.kafka.api_versions import served_by
from tests.support.mirror.model_source import ModelLog, mirroring
from tests.support.virtual_time import on_virtual_time


def log_of(batches, *, start=0, size=0):
    log = ModelLog(start)
    for _ in range(batches):
        log.write(size=size)
    return log


async def disconnect(target):
    target.source.is_down = True
    await target.wait(1)
    target.source.is_down = False


@pytest.mark.parametrize("release", ["2.1", "2.3", "2.6", "2.7", "3.1"])
@on_virtual_time
async def test_each_version_of_fetch_resumes_and_finds_a_hidden_truncation(release):
    log = log_of(9, start=1)
    async with mirroring(log, settings={"cleanup.policy": "compact"}) as target:
        target.source.versions = served_by(release)
        await target.wait(1)
        await disconnect(target)
        log.write()
        await target.wait()
        target.assert_equal()

        await disconnect(target)
        log.truncate(6)
        log.elect()
        log.end = 20
        log.write()
        await target.wait()
        assert "truncated to offset 6" in target.mirrored.reason


@on_virtual_time
async def test_an_outdated_leader_epoch_in_old_metadata_does_not_stop_the_copy():
    """apache/kafka 7795 (KAFKA-9212): consumers were fenced for as long as a reassignment ran."""
    log = log_of(3)
    log.elect()
    async with mirroring(log) as target:
        target.source.versions, target.source.epoch_lag = served_by("2.3"), 1
        await target.wait(1)
        target.assert_equal()


@pytest.mark.parametrize("read_ms", [30, 3_000])
@on_virtual_time
async def test_tiered_partitions_are_copied_and_compared(read_ms):
    """Aiven's tiered-storage-for-apache-kafka 483 and 404: Kafka cancels a remote read after the
    request's wait, and S3 can need more than 500 ms. apache/kafka 20045: it reads one partition."""
    logs = [log_of(5), ModelLog(), log_of(5)]
    async with mirroring(*logs) as target:
        target.source.tiered_read_ms, target.source.bytes_max = read_ms, 1
        await target.wait(1)
        await disconnect(target)
        logs[0].write()
        await target.wait()
        for index in range(3):
            target.assert_equal(index)


@pytest.mark.parametrize(("count", "size", "backlog"), [(60, 100, 270_000), (16, 270_000, 0)])
@on_virtual_time
async def test_a_few_requests_compare_the_last_batches_of_all_partitions(count, size, backlog):
    logs = [log_of(1, size=size) for _ in range(count)]
    async with mirroring(*logs) as target:
        await target.wait(1)
        await disconnect(target)
        for log in logs:
            log.write(size=backlog)
        target.source.requests.clear()
        await target.wait()
        comparing = [
            request
            for request in target.source.requests
            if any(one.fetch_offset == 0 for topic in request.topics for one in topic.partitions)
        ]
        assert len(comparing) == (1 if backlog else 5)
        target.assert_equal(count - 1)


@on_virtual_time
async def test_a_fetch_requests_only_what_the_line_carries():
    async with mirroring(log_of(3, size=50_000)) as target:
        target.source.response_bytes = 40_000
        await target.wait(1)
        target.assert_equal()
        assert max(one.max_bytes for one in target.source.requests) == 40_000


@pytest.mark.parametrize(
    ("place", "error", "text"),
    [
        ("fetch", SourceError(ErrorCode.NETWORK_EXCEPTION, "it was reset"), "it was reset"),
        ("fetch", ValueError(), "ValueError"),
        ("append", KeyError(), "KeyError"),
    ],
)
@on_virtual_time
async def test_a_repeated_error_shows_until_the_copy_advances(place, error, text, monkeypatch):
    """Between the errors, each comparison of the last batch succeeds."""
    log, problems = log_of(2), []

    def fail(*_):
        raise error

    def respond(asked, *limits):
        problems.append(target.report().problem)
        if place == "fetch" and asked.fetch_offset == 2:
            fail()
        return ModelLog.respond(log, asked, *limits)

    async with mirroring(log) as target:
        await target.wait(1)
        with monkeypatch.context() as fault:
            fault.setattr(log, "respond", respond)
            fault.setattr(PartitionCopy, "_append", fail)
            log.write()
            await target.wait(8)
            problems.clear()
            await target.wait(6)
        assert problems
        assert all(text in one for one in problems)
        await target.wait(6)
        target.assert_equal()


@pytest.mark.parametrize("start", [5, 8], ids=["some records", "all records"])
@pytest.mark.parametrize("policy", ["delete", "compact"])
@on_virtual_time
async def test_a_copy_keeps_what_its_source_has_lost_and_follows_a_deletion(policy, start):
    log = log_of(8)
    async with mirroring(log, settings={"cleanup.policy": policy}) as target:
        await target.wait(1)
        records = log.records()
        log.start, log.deleted_below = start, 2
        if policy == "compact":  # no record is common, so the comparison reaches the lost ones
            log.remove(0, 8)
        log.write()
        await disconnect(target)
        await target.wait()
        report = target.report()
        assert (target.mirrored.reason, report.problem, report.is_verified) == ("", "", True)
        assert target.records(0) == [*records[2:], log.records()[-1]]

        log.start, log.deleted_below = 8, None
        await target.wait()
        target.assert_equal()


@pytest.mark.parametrize("batches", [0, 3])
@on_virtual_time
async def test_a_new_copy_begins_after_the_records_that_its_source_has_lost(batches):
    log = log_of(batches, start=5)
    log.deleted_below = 0
    async with mirroring(log) as target:
        await target.wait()
        target.assert_equal()
