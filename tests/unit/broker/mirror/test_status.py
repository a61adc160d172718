"""The lag that operators see, and `verify`, for a real copier and a model of its source."""

from dataclasses import replace

import pytest

from broker.mirror import status
from broker.mirror.calls import AdminCall
from broker.mirror.copying.cursor import RECOPY_REMEDY
from broker.mirror.reporting import verify_records
from ottla.client.model import OffsetSpec
from ottla.protocol.calls.mirror import (
    MIRRORING,
    Link,
    LinkStatus,
    RecordRange,
    SourceClient,
    TopicStatus,
)
from ottla.protocol.messages.fetch_request import FetchPartition
from tests.support.mirror.model_source import ModelLog, mirroring
from tests.support.virtual_time import on_virtual_time

LINK = Link(name="link", bootstrap="source:9092")
STORED = TopicStatus(name="topic", state=MIRRORING, partition_count=1)


def log_of(batches, size=0):
    log = ModelLog()
    for _ in range(batches):
        log.write(2, size=size)
    return log


def seen(target, stored=STORED, **changes):
    report = replace(target.report(), **changes)
    part = status.partition_status(report, target.mirrored.since_timestamp_ms)
    return LinkStatus(
        link=LINK, topics=(status.topic_status(stored, [part], "link", is_paused=False),)
    )


@on_virtual_time
async def test_an_unknown_lag_is_never_zero():
    async with mirroring(log_of(3)) as target:
        await target.wait()
        found = seen(target)
        assert (found.lag_records, found.lag_ms, found.percent) == (0, 0, 100)
        assert found.has_caught_up(0)
        assert [*status.link_problems(found, None, True)] == []
        doubts = [
            seen(target, replace(STORED, partition_count=2)),
            seen(target, source_contact_age_ms=60_000),
            seen(target, is_verified=False),
            seen(target, source_end=2),
        ]
        target.source.is_down = True
        await target.wait()
        for found in (*doubts, seen(target)):
            assert (found.lag_records, found.percent) == (None, None)
            assert found.lag_ms != 0
            assert not found.has_caught_up(3_600_000)
            assert [*status.link_problems(found, None, False)] == []
            assert "does not follow" in next(status.link_problems(found, None, True)).cause
        assert found.obstacles == ["topic: the source is unreachable"]


@on_virtual_time
async def test_a_first_copy_has_not_caught_up_however_young_it_is():
    async with mirroring(log_of(10, size=50_000), bytes_per_second=100_000) as target:
        await target.wait(2)
        assert 0 < seen(target).percent < 100
        assert not seen(target).has_caught_up(60_000)
        await target.wait(15)
        busy = seen(target, source_end=21, lag_ms=200)
        assert busy.has_caught_up(5_000)
        assert not busy.has_caught_up(0)


def test_a_link_without_topics_has_not_caught_up():
    empty = LinkStatus(link=LINK)
    assert (empty.lag_records, empty.lag_ms, empty.has_caught_up(5_000)) == (None, None, False)


@pytest.mark.parametrize(
    "part",
    [
        {"topics": (replace(STORED, name="secret"),)},
        {"skipped_topics": ("secret",)},
        {"clients": (SourceClient(kind="group", name="secret"),)},
    ],
)
def test_a_status_names_nothing_that_its_user_may_not_see(part):
    whole = LinkStatus(link=LINK, problems=("secret fails",), notes=("secret",), **part)
    assert status.status_visible_to_caller(AdminCall(None), whole) == whole
    call = AdminCall(None, may_see_topic="secret".__ne__, may_see_group="secret".__ne__)
    assert "secret" not in repr(status.status_visible_to_caller(call, whole))
    assert status.status_visible_to_caller(call, whole).has_failed


class Reader:
    """Stands for `Source`. Each fetch takes a whole step, and calls `meanwhile` first."""

    def __init__(self, target, meanwhile):
        self.log, self.clock, self.meanwhile = target.source.logs[0], target.clock, meanwhile

    async def offsets(self, keys, spec=OffsetSpec.LATEST):
        return dict.fromkeys(keys, self.log.end if spec is OffsetSpec.LATEST else self.log.start)

    async def call(self, function, offsets, size):
        [(key, offset)] = offsets.items()
        self.meanwhile()
        self.clock.advance(verify_records.CALL_DURATION_MS)
        asked = FetchPartition(current_leader_epoch=0, fetch_offset=offset, partition_max_bytes=200)
        data = self.log.respond(asked, size, True)
        return {key: None if data.error_code else data.records or b""}


async def verified(change=lambda log: None, meanwhile=lambda log: None, policy="delete"):
    """Copy 20 records, change the source, and compare: (offset, equal, compacted, difference)."""
    log = log_of(10)
    async with mirroring(log, settings={"cleanup.policy": policy}) as target:
        await target.wait(2)
        target.set_link(is_paused=True)
        change(log)
        part, equal, compacted = RecordRange(topic="topic", end_offset=log.end), 0, 0
        for _ in range(12):
            reader = Reader(target, lambda: meanwhile(log))
            ranges = [
                verify_records.PartitionComparison(target.partition(), part, is_promoted=False)
            ]
            [step] = await verify_records.compare_records(reader, ranges, 0, target.clock)
            assert step.equal_records < 20
            equal, compacted = equal + step.equal_records, compacted + step.compacted_records
            part = replace(part, start_offset=step.next_offset)
            if step.difference:
                break
        return part.start_offset, equal, compacted, step.difference


@on_virtual_time
async def test_verify_ends_although_the_source_grows_and_its_start_moves():
    assert await verified(meanwhile=ModelLog.write) == (20, 20, 0, "")
    assert await verified(meanwhile=lambda log: setattr(log, "start", 7)) == (20, 13, 0, "")


@on_virtual_time
async def test_verify_accepts_gaps_only_in_a_compacted_topic():
    def compact(log):
        log.remove(4, 8)
        log.remove(16, 20)

    assert await verified(compact, policy="compact") == (20, 12, 8, "")
    assert (await verified(compact))[3].endswith("has offset 4")


@pytest.mark.parametrize("policy", ["delete", "compact"])
@on_virtual_time
async def test_verify_finds_another_record_and_a_shorter_source(policy):
    def rewrite(log):
        log.truncate(18)
        log.write(2)

    assert (await verified(rewrite, policy=policy))[3].endswith("has offset 18")
    assert "ends at offset 0" in (await verified(lambda log: log.truncate(0), policy=policy))[3]


@on_virtual_time
async def test_verify_does_not_pass_what_one_side_has_not_sent():
    assert await verified(ModelLog.write) == (20, 20, 0, "")
    assert await verified(lambda log: setattr(log, "silent_offsets", range(20))) == (0, 0, 0, "")


def test_no_lag_is_not_enough_while_offsets_or_partitions_are_missing():
    copied = replace(STORED, lag_records=0, lag_ms=0)
    found = LinkStatus(link=LINK, topics=(copied,))
    assert found.has_caught_up(0)
    assert not replace(found, is_syncing=True).has_caught_up(0)
    assert not replace(found, topics=(replace(copied, reason="it cannot grow"),)).has_caught_up(0)


@pytest.mark.parametrize(
    ("reason", "count"), [(status.DELETED_REASON, 0), (RECOPY_REMEDY, 1), ("other", 1)]
)
def test_a_stopped_topic_gets_each_possible_remedy_once(reason, count):
    stopped = replace(STORED, state=status.STOPPED, reason=reason)
    text = repr(status.topic_status(stopped, [], "old", is_paused=False))
    assert text.count("--copy-anew") == text.count("resume old --topic topic") == count
