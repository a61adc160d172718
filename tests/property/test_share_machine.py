"""The share partition's runs behave like a naive model that keeps one entry for each offset."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, replace
from itertools import pairwise

import pytest

from broker.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType
from broker.shares.delivery.machine import RecordCounts, ShareDeliveryMachine, StateWrite
from broker.shares.delivery.rules import ShareGroupRules
from broker.shares.state.interfaces import DeliveryState, ShareState
from broker.shares.state.merging import merge
from ottla.core.errors import ProtocolError
from tests.support.examples import examples

AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = DeliveryState
GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType
FINISHED = (ACKNOWLEDGED, ARCHIVED)
LOG_END = 120


@dataclass(frozen=True)
class Entry:
    state: DeliveryState = AVAILABLE
    count: int = 0
    owner: object = None
    expires_ms: int = 0
    is_stored: bool = True

    @property
    def is_free(self) -> bool:
        return self.state is AVAILABLE and self.is_stored


class Story:
    """Applies each random event to the machine and to the model."""

    def __init__(self, seed: int) -> None:
        self.random = rng = random.Random(seed)
        self.rules = ShareGroupRules(
            50, rng.randint(2, 6), rng.choice((8, 40)), True, rng.random() < 0.5
        )
        cuts = sorted({0, LOG_END, *rng.sample(range(LOG_END), 30)})
        self.log = [(a, b - 1, rng.random() < 0.85) for a, b in pairwise(cuts)]
        self.model = [Entry()] * LOG_END
        self.durable = self.model[:]
        self.highest_counts = [0] * LOG_END
        self.log_start = self.now_ms = 0
        self.stored = ShareState(0, 0)
        self.writing: tuple[StateWrite, list[Entry]] | None = None
        self.machine = ShareDeliveryMachine(0, (), self.rules, RecordCounts())

    def window(self) -> list[tuple[int, Entry]]:
        runs = self.machine.runs
        return list(enumerate(self.model))[runs.start_offset : runs.end_offset]

    def change(self, offset: int, state: DeliveryState) -> None:
        count = self.model[offset].count
        if state is AVAILABLE and count >= self.rules.delivery_count_limit:
            state = ARCHIVING
        if state is ARCHIVING and not self.rules.has_dead_letters:
            state = ARCHIVED
        self.model[offset] = Entry(state, count, is_stored=False)

    def acquire(self) -> None:
        machine, rules, rng = self.machine, self.rules, self.random
        owner, wanted, is_strict = rng.choice("abc"), rng.randint(1, 12), rng.random() < 0.5
        free = [n for n in range(machine.runs.start_offset, LOG_END) if self.model[n].is_free]
        offer, before = machine.offer(wanted, rules), machine.in_flight
        if offer is None:
            assert max(before, len(machine.runs)) >= rules.in_flight_records_max
            assert not any(entry.is_free for _, entry in self.window())
            return
        assert offer.offset == min(free, default=LOG_END)
        ranges = machine.acquire(owner, offer, self.log, rules, self.now_ms, is_strict=is_strict)
        counts = {n: count for first, last, count in ranges for n in range(first, last + 1)}
        records = {n for first, last, has in self.log if has for n in range(first, last + 1)}
        assert [*counts] == [n for n in free if n in records][: len(counts)]
        assert counts or offer.offset not in records
        if is_strict:
            assert len(counts) <= wanted
            assert machine.in_flight <= max(before, rules.in_flight_records_max)
        for offset, count in counts.items():
            assert count == self.model[offset].count + 1
            assert self.highest_counts[offset] <= count <= rules.delivery_count_limit
            assert count < max(3, rules.delivery_count_limit) or len(counts) == 1
            self.highest_counts[offset] = count
            self.model[offset] = Entry(ACQUIRED, count, owner, self.now_ms + 50)
        actual = self.actual()
        for offset in set(free) - records:  # the machine chooses how far it skips
            if offset in actual and actual[offset].state is ARCHIVED:
                self.change(offset, ARCHIVED)

    def acknowledge(self) -> None:
        rng, runs = self.random, self.machine.runs
        locked = [(n, entry.owner) for n, entry in self.window() if entry.owner]
        offset, owner = rng.choice([*locked, (rng.randrange(LOG_END), "a")])
        ranges = []
        for outcome in rng.choices(list(AcknowledgeType), (1, 4, 4, 1, 1), k=rng.randint(1, 2)):
            ranges.append(Acknowledgement(offset, offset + rng.randrange(3), outcome))
            offset = ranges[-1].last_offset + 1
        each = {n: kind for a, b, kind in ranges for n in range(max(a, runs.start_offset), b + 1)}
        if offset > runs.end_offset or any(
            self.model[n].owner != owner and (kind, self.model[n].state) != (GAP, ARCHIVED)
            for n, kind in each.items()
        ):
            with pytest.raises(ProtocolError, match="INVALID_RECORD_STATE"):
                self.machine.acknowledge(owner, ranges, self.rules, self.now_ms)
            return
        self.machine.acknowledge(owner, ranges, self.rules, self.now_ms)
        for n, kind in each.items():
            if kind is RENEW:
                self.model[n] = replace(self.model[n], expires_ms=self.now_ms + 50)
            elif self.model[n].owner:
                self.change(n, (ARCHIVED, ACKNOWLEDGED, AVAILABLE, ARCHIVING)[kind])

    def end_locks(self) -> None:
        self.now_ms += self.random.choice((10, 25))
        leaver = self.random.choice("abcxyz")
        self.machine.expire_locks(self.rules, self.now_ms)
        self.machine.release_all(leaver, self.rules)
        for offset, entry in self.window():
            if entry.owner and (entry.owner == leaver or entry.expires_ms <= self.now_ms):
                self.change(offset, AVAILABLE)

    def write(self) -> None:
        """Begin a write, or end it: lost, stored without a response, or confirmed."""
        if self.writing is None:
            self.writing = self.machine.begin_write(), self.model[:]
            return
        (write, then), self.writing = self.writing, None
        outcome = self.random.choices(("lost", "unknown", "confirmed"), (1, 1, 6))[0]
        if outcome == "lost":
            return
        self.stored = merge(self.stored, write.start_offset, write.batches)
        for offset, entry in enumerate(then):
            if not entry.is_stored:
                self.durable[offset] = Entry(entry.state, entry.count)
                if outcome == "confirmed":
                    self.model[offset] = self.durable[offset]
        if outcome == "confirmed":
            self.machine.on_written(write)

    def write_dead_letters(self) -> None:
        due = [n for n, entry in self.window() if entry.state is ARCHIVING and entry.is_stored]
        for letter in self.machine.dead_letters():
            self.machine.on_dead_letter_written(letter)
        for offset in due:
            self.change(offset, ARCHIVED)

    def fail_over(self) -> None:
        self.machine = ShareDeliveryMachine(
            self.stored.start_offset, self.stored.batches, self.rules, RecordCounts()
        )
        self.machine.on_log_start(self.log_start)
        self.model, self.writing = self.durable[:], None

    def clean_log(self) -> None:
        """Compaction removes a batch, and retention moves the start."""
        del self.log[self.random.randrange(len(self.log) - 1)]
        self.log_start += self.random.randrange(8)
        self.machine.on_log_start(self.log_start)

    def actual(self) -> dict[int, Entry]:
        found: dict[int, Entry] = {}
        for run in self.machine.runs:
            is_stored = run.awaited_write_number is None
            entry = Entry(run.state, run.delivery_count, run.owner, run.expires_ms, is_stored)
            found |= dict.fromkeys(range(run.first_offset, run.last_offset + 1), entry)
        return found

    def compare(self) -> None:
        machine, window = self.machine, self.window()
        assert [*self.actual().items()] == window
        passed = self.durable[self.log_start : machine.runs.start_offset]
        assert all(entry.state in FINISHED for entry in passed)
        unfinished = [entry for _, entry in window if entry.state not in FINISHED]
        unstored = sum(entry.state in FINISHED and not entry.is_stored for _, entry in window)
        assert 0 <= machine.in_flight - len(unfinished) <= unstored
        expiries = [entry.expires_ms for entry in unfinished if entry.owner]
        assert machine.locked_records() == len(expiries)
        assert machine.next_lock_expiry_ms() == min(expiries, default=None)
        counts = Counter(entry.count for entry in unfinished if entry.count)
        assert machine.unfinished_by_delivery_count() == counts


@pytest.mark.parametrize("seed", range(examples(40, long=40)))
def test_the_machine_follows_the_model_and_finishes_every_record(seed: int) -> None:
    story = Story(seed)
    usual = [story.acquire, story.write, story.end_locks, story.write_dead_letters]
    events = [*usual, story.acknowledge, story.fail_over, story.clean_log]
    for event in story.random.choices(events, (25, 30, 8, 4, 30, 2, 1), k=400):
        event()
        story.compare()
    for event in usual * 5_000:
        if story.stored.start_offset == LOG_END:
            break
        event()
    story.compare()
    assert story.stored.start_offset == LOG_END
