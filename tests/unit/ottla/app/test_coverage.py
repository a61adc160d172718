"""Which retried records a listener skips, and what its commits say about the offsets it read."""

from __future__ import annotations

from dataclasses import replace

import pytest
from confluent_kafka import Message

from ottla.app.engine import coverage as coverage_module
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.coverage import Coverage
from ottla.app.engine.partition_queue import PartitionQueue
from ottla.app.engine.redeliveries import records_for
from ottla.dead_letters.redelivery import HEADER, Redelivery, checksum

FOR_MAIL = Redelivery("orders", 0, 3, ["mail"], False, checksum(b"k", b"v"))


def record(offset, headers=None):
    return Message("orders", 0, offset, b"k", b"v", headers)


def having_read(*offsets, bookmark=None, log_start_offset=0):
    coverage = Coverage(bookmark or Bookmark())
    coverage.log_start_offset = log_start_offset
    coverage.add([record(offset) for offset in offsets])
    return coverage


def committed_after(*offsets, unfinished=0):
    queue = PartitionQueue(("orders", 0), Bookmark())
    queue.add([Message("orders", 0, offset, None, b"v") for offset in offsets])
    for _ in range(unfinished):
        queue.take(1)
    queue.settle(queue.take(100), len(offsets) - unfinished, 0)
    return queue.bookmark().offset, queue.bookmark().metadata()


@pytest.mark.parametrize(
    ("header", "is_skipped"),
    [
        (FOR_MAIL.header(), True),
        (replace(FOR_MAIL, groups=["billing", "mail"]).header(), False),
        (replace(FOR_MAIL, groups=[]).header(), False),
        (replace(FOR_MAIL, topic="other").header(), False),
        (replace(FOR_MAIL, partition=1).header(), False),
        (replace(FOR_MAIL, offset=1).header(), False),
        (replace(FOR_MAIL, offset=4).header(), False),
        (replace(FOR_MAIL, checksum=checksum(b"k", b"another value")).header(), False),
        ((HEADER, b"[" * 100_000), False),
        ((HEADER, b"\xff"), False),
        ((HEADER, None), False),
    ],
    ids=lambda value: str(value)[:100],
)
def test_only_an_intact_header_for_other_groups_skips_a_record(header, is_skipped):
    wanted = records_for("billing", [record(4, [header])], having_read(2, 3, 4))
    assert len(wanted) == (not is_skipped)


def test_an_original_in_a_gap_has_not_been_received():
    coverage = having_read(0, 2, 5)
    assert [n for n in range(7) if coverage.has_received(n, is_compacted=True)] == [0, 2, 5]


def test_records_that_retention_took_first_have_not_been_received():
    bookmark = Bookmark.parse(*committed_after(0, 1))
    assert having_read(9, bookmark=bookmark, log_start_offset=9).read_from == 9
    assert having_read(3, bookmark=bookmark, log_start_offset=2).read_from == 0


def test_a_log_that_begins_again_has_no_received_records():
    coverage = having_read(5, bookmark=Bookmark.parse(*committed_after(*range(9))))
    assert not coverage.has_received(3, is_compacted=False)


@pytest.mark.parametrize("unfinished", [0, 1])
@pytest.mark.parametrize("holder", [None, "0123456789abcdef"])
def test_the_next_owner_knows_where_the_group_began_unless_it_was_reset(unfinished, holder):
    offset, metadata = committed_after(4, 5, 6, unfinished=unfinished)
    metadata = replace(Bookmark.parse(offset, metadata), holder=holder).metadata()
    bookmark = Bookmark.parse(offset, metadata)
    assert (bookmark.read_from, bookmark.holder) == (4, holder)
    assert bookmark.unfinished == (4,) * unfinished
    assert Bookmark.parse(20, metadata).read_from is None


def test_the_next_owner_doubts_a_compacted_original_before_the_latest_gap():
    coverage = having_read(4, bookmark=Bookmark.parse(*committed_after(0, 2, 3)))
    assert [n for n in range(4) if coverage.has_received(n, is_compacted=True)] == [2, 3]
    assert coverage.has_received(0, is_compacted=False)


def test_forgotten_gaps_leave_compacted_originals_in_doubt(monkeypatch):
    monkeypatch.setattr(coverage_module, "GAPS_MAX", 4)
    coverage = having_read(0, 2, 4, 6, 8, 10)
    assert [n for n in range(11) if coverage.has_received(n, is_compacted=True)] == [4, 6, 8, 10]
