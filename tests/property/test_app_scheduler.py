"""Seeded histories of the listener's scheduler: workers, retries, failed batches and new owners."""

from __future__ import annotations

import random
from collections import defaultdict, deque

import pytest
from confluent_kafka import Message

from ottla.app.engine import scheduler as limits
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.scheduler import Scheduler
from ottla.core.errors import OttlaError
from tests.support.examples import examples

A, B = ("t", 0), ("t", 1)


def record(offset, key, value=b"v"):
    return Message(offset=offset, key=key, value=value)


def offsets(run):
    return [one.offset() for one in run.records]


def owning(records, bookmark=None):
    scheduler = Scheduler()
    scheduler.assign(A, bookmark or Bookmark())
    scheduler.add(A, records)
    return scheduler


class History:
    """Checks every run against a model: for each key, the queue of its unfinished offsets."""

    def __init__(self, seed):
        self.random = source = random.Random(seed)
        keys = [None, *(b"%d" % key for key in range(source.choice([1, 5, 50])))]
        self.logs = {
            partition: [
                record(offset, source.choice(keys), bytes(offset % 7))
                for offset in sorted(source.sample(range(source.choice([150, 10**6])), 150))
            ]
            for partition in (A, B)
        }
        self.committed = dict.fromkeys(self.logs, (0, ""))
        self.durable = set()
        self.now_ms = 0
        self.crash()

    def crash(self):
        self.scheduler, self.running, self.due = Scheduler(), [], {}
        self.finished = set(self.durable)
        self.unread, self.unfinished = {}, defaultdict(deque)
        for partition, log in self.logs.items():
            offset, metadata = self.committed[partition]
            self.scheduler.assign(partition, Bookmark.parse(offset, metadata))
            self.unread[partition] = [one for one in log if one.offset() >= offset]
            for one in log:
                if (partition, one.offset()) not in self.durable:
                    self.unfinished[partition, one.key() or one.offset()].append(one.offset())

    def fetch(self):
        partition, count = self.random.choice([A, B]), self.random.randint(1, 40)
        if self.unread[partition] and partition not in self.scheduler.next_fetch_exclusions():
            self.scheduler.add(partition, self.unread[partition][:count])
            del self.unread[partition][:count]

    def keys(self, runs):
        return [(r.queue.partition, one.key() or one.offset()) for r in runs for one in r.records]

    def take(self):
        size = self.random.choice([1, 3, 20])
        run = self.scheduler.take(size, self.now_ms)
        assert self.due.pop(run, 0) <= self.now_ms
        busy = set(self.keys([*self.running, *self.due]))
        if run is None:
            for key, queue in self.unfinished.items():
                unread = self.unread[key[0]]
                assert not queue or key in busy or (unread and queue[0] >= unread[0].offset())
            return
        assert 1 <= len(run.records) <= size
        assert offsets(run) == sorted(offsets(run))
        assert busy.isdisjoint(self.keys([run]))
        self.running.append(run)

    def end(self):
        if not self.running:
            return
        run = self.running.pop(self.random.randrange(len(self.running)))
        how = self.random.choice(["all", "all", "some", "shorten", "retry", "split"])
        if how == "split":
            self.scheduler.split(run)
            return
        finished = len(run.records) if how == "all" else self.random.randrange(len(run.records))
        for key, offset in zip(self.keys([run])[:finished], offsets(run), strict=False):
            assert self.unfinished[key].popleft() == offset
            self.finished.add((key[0], offset))
        self.scheduler.settle(run, finished, int(how in ("shorten", "retry")))
        if how == "shorten":
            self.running.append(run)
        elif how == "retry":
            self.due[run] = self.now_ms + self.random.randrange(100)
            self.scheduler.retry(run, self.due[run])

    def weigh(self):
        for partition, log in self.logs.items():
            read = log[: len(log) - len(self.unread[partition])]
            held = [len(one) for one in read if (partition, one.offset()) not in self.finished]
            queue = self.scheduler._queues[partition]
            assert (queue.unfinished_record_count, queue.held_bytes()) == (len(held), sum(held))

    def commit(self):
        for partition, bookmark in self.scheduler.pop_changed_bookmarks().items():
            assert bookmark.offset >= self.committed[partition][0]
            self.committed[partition] = bookmark.offset, bookmark.metadata()
        self.durable = set(self.finished)


def test_each_record_is_committed_once_in_key_order_and_no_free_key_waits():
    for seed in range(examples(100, long=100)):
        history = History(seed)
        steps = [history.fetch, history.take, history.end, history.commit, history.crash]
        steps.append(history.weigh)
        weights = [10, history.random.choice([10, 40]), 30, 5, 1, 3]
        while len(history.durable) < 300:
            history.now_ms += 1
            assert history.now_ms < 50_000, seed
            history.random.choices(steps, weights)[0]()
        for partition, log in history.logs.items():
            bookmark = Bookmark.parse(*history.committed[partition])
            assert bookmark == Bookmark(log[-1].offset() + 1), seed


@pytest.mark.parametrize("step", [1, 16, 512, 10**12])
def test_a_stuck_key_pauses_its_partition_before_the_metadata_is_too_long(step):
    scheduler = owning([record(n * step, b"free" if n % 2 else b"stuck") for n in range(10_000)])
    stuck = scheduler.take(1, 0)
    while run := scheduler.take(500, 0):
        scheduler.settle(run, len(run.records))
    bookmark = scheduler.pop_changed_bookmarks()[A]
    assert 2_000 < len(bookmark.metadata()) < 4_096
    assert Bookmark.parse(0, bookmark.metadata()) == bookmark
    assert scheduler.next_fetch_exclusions() == {A}
    scheduler.settle(stuck, 1)
    while run := scheduler.take(500, 0):
        scheduler.settle(run, len(run.records))
    assert scheduler.next_fetch_exclusions() == set()
    assert scheduler.pop_changed_bookmarks() == {A: Bookmark(9_999 * step + 1)}


def test_fetching_stops_at_the_limits_of_records_and_bytes():
    assert (
        owning([record(n, None) for n in range(limits.AHEAD_RECORDS_MAX)]).next_fetch_exclusions()
        is None
    )
    large = bytes(2**20)
    scheduler = owning([record(n, b"k", large) for n in range(32)])
    assert scheduler.next_fetch_exclusions() is None
    scheduler.retry(scheduler.take(1, 0), 100)
    assert scheduler.take(1, 0) is None
    assert scheduler.next_fetch_exclusions() == {A}


def test_a_revoked_partition_starts_nothing_but_its_calls_still_count():
    scheduler = owning([record(n, None) for n in range(3)])
    failed, running = scheduler.take(1, 0), scheduler.take(1, 0)
    scheduler.retry(failed, 0)
    scheduler.revoke([A])
    scheduler.settle(running, 1)
    assert scheduler.take(1, 10) is None
    assert scheduler.pop_changed_bookmarks() == {A: Bookmark(2, (0,))}


def test_an_unfinished_record_that_was_compacted_does_not_hold_the_offset():
    scheduler = owning([record(n, b"k") for n in (6, 7, 9)], Bookmark(9, (5, 7, 8)))
    run = scheduler.take(9, 0)
    assert offsets(run) == [7, 9]
    scheduler.settle(run, 2)
    assert scheduler.pop_changed_bookmarks() == {A: Bookmark(10)}


def test_the_bookmark_of_an_earlier_log_skips_nothing():
    scheduler = owning([record(n, b"k") for n in range(8)], Bookmark(9, (5,)))
    assert offsets(scheduler.take(9, 0)) == list(range(8))
    with pytest.raises(OttlaError, match="topic t, partition 0 went backwards"):
        scheduler.add(A, [record(0, b"k")])


@pytest.mark.parametrize("text", [None, "AQAA", "ottla1:4:9:1", "ottla1:5:9:v", "ottla1:5:9:A"])
def test_foreign_or_outdated_metadata_is_ignored(text):
    assert Bookmark.parse(5, text) == Bookmark(5)
