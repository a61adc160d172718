"""Simulated workers call a downstream that fails, under the real scheduler and breakers."""

from __future__ import annotations

import math
import random
from collections import defaultdict

import pytest
from confluent_kafka import Message

from ottla.app import App, Reject
from ottla.app.admission import Admission
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.scheduler import Scheduler
from ottla.app.engine.triage import Triage

pytestmark = pytest.mark.slow

TICK_SECONDS = 0.25


class SimulatedListener:
    """Record n has the value n. A call has the result that downstream had when it began.

    Only the first handler needs downstream.
    """

    def __init__(self, seed=0, *, error=RuntimeError, partitions=1, handlers=1, **options):
        def handle(value):
            pass

        app = App("simulated")
        for index in range(handlers):
            when = {"type": str(index)} if handlers > 1 else None
            app.listener("t", when=when, **options)(handle)
        (self.listener,) = app.listeners
        self.random, self.error, self.partitions = random.Random(seed), error, partitions
        self.scheduler, self.admission = Scheduler(), Admission(self.listener, [])
        self.scheduler.configure(
            is_serial=self.listener.order == "partition",
            batch=self.listener.batch,
            batch_wait_ms=1000 * self.listener.batch_wait,
        )
        for index in range(partitions):
            self.scheduler.assign(("t", index), Bookmark())
        self.triage = Triage(self.admission, self.scheduler, self.handler_of, self.report)
        self.now, self.is_down, self.call_seconds_max = 0.0, False, 0.01
        self.keys, self.poison, self.active, self.handlers = [], {}, [], []
        self.calls, self.finished, self.dead = [], [], []

    def add(self, keys, *, poison=None, handler=0):
        for key in keys:
            n = len(self.keys)
            self.keys.append(key)
            self.handlers.append(handler)
            self.poison.update({n: poison} if poison else {})
            record = Message(offset=n, key=b"%d" % key, value=b"v")
            self.scheduler.add(("t", key % self.partitions), [record])

    def handler_of(self, record):
        return self.handlers[record.offset()]

    def report(self, record, _, delay):
        if delay is None:
            self.dead.append(record.offset())
            self.finished.append(record.offset())

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end:
            self.triage.tick(self.now)
            while len(self.active) < self.listener.workers and (run := self.take()):
                numbers = [one.offset() for one in run.records]
                self.calls.append((self.now, numbers))
                error = next((self.poison[n]() for n in numbers if n in self.poison), None)
                is_down = self.is_down and self.handlers[numbers[0]] == 0
                ends_at = self.now + self.random.uniform(0, self.call_seconds_max)
                self.active.append((ends_at, run, self.error() if is_down else error))
            self.active.sort(key=lambda call: call[0])
            self.now = min(self.now + TICK_SECONDS, self.active[0][0] if self.active else math.inf)
            if self.active and self.active[0][0] <= self.now:
                self.end(*self.active.pop(0)[1:])

    def take(self):
        self.now += 1e-9
        return self.triage.take(self.listener.batch or 1, self.now, is_busy=bool(self.active))

    def end(self, run, error):
        self.triage.on_end(run, [] if error else [self.handler_of(run.records[0])], self.now)
        if error is None:
            self.finished += [one.offset() for one in run.records]
            self.scheduler.settle(run, len(run.records))
        elif len(run.records) > 1:
            self.scheduler.split(run)
        else:
            self.triage.on_failure(run, error, self.now)

    def assert_complete_and_in_order(self, given_up=()):
        assert sorted(self.finished) == list(range(len(self.keys)))
        by_key = defaultdict(list)
        for n in self.finished:
            is_serial = self.listener.order == "partition"
            by_key[self.keys[n] % self.partitions if is_serial else self.keys[n]].append(n)
        assert all(numbers == sorted(numbers) for numbers in by_key.values())
        assert sorted(self.dead) == sorted({*self.poison, *given_up})
        assert self.admission.problem() is None


@pytest.mark.parametrize("first_seed", [0, 40])
def test_an_outage_makes_few_calls_and_keeps_its_backlog(first_seed):
    """In knative-extensions/eventing-kafka-broker#2239, an open breaker drained the backlog."""
    for seed in range(first_seed, first_seed + 40):
        pick = random.Random(seed).choice
        keys = pick([1, 2, 6, 50])
        order = pick(["key", "key", "partition"])
        simulated = SimulatedListener(
            seed,
            error=ConnectionError if keys < 2 else pick([ConnectionError, RuntimeError]),
            partitions=3 if order == "partition" else pick([1, 3]),
            retry=pick([[], [0, 0], [1, 10, 60], [0.1, ...]][: 3 + (seed % 4 == 0)]),
            workers=pick([1, 4, 16]),
            batch=pick([None, 20]),
            order=order,
        )
        simulated.add(n % keys for n in range(30))
        simulated.run(5)
        simulated.is_down, simulated.calls = True, []
        simulated.add(n % keys for n in range(100))
        if seed % 4:
            simulated.add([0], poison=KeyError)
        simulated.add(n % keys for n in range(100))
        simulated.run(150)
        given_up = list(simulated.dead)
        assert len(given_up) <= (0 if simulated.error is ConnectionError else 4), seed
        assert len(simulated.calls) < 150, seed
        assert simulated.error.__name__ in simulated.admission.problem(), seed
        simulated.is_down = False
        simulated.run(100)
        simulated.assert_complete_and_in_order(given_up)


def run_mix(seed):
    pick = random.Random(seed).choice
    handlers, keys, order = pick([1, 2, 3]), pick([1, 3, 40]), pick(["key", "key", "partition"])
    outage_on = pick([None, EOFError])
    simulated = SimulatedListener(
        seed,
        error=pick([ConnectionError, outage_on or TimeoutError]),
        handlers=handlers,
        partitions=pick([1, 3]),
        retry=pick([[], [0], [0.3, 0.6]]),
        workers=pick([1, 4, 16]),
        batch=pick([None, 20]) if handlers == 1 else None,
        order=order,
        outage_on=outage_on,
    )
    errors = [KeyError, ValueError, Reject, *([RuntimeError] if outage_on else [])]
    for _ in range(5):
        simulated.is_down, share = pick([False, True]), pick([0, 0.2, 1])
        for _ in range(pick([1, 3, 25])):
            poison = pick(errors) if simulated.random.random() < share else None
            simulated.add([pick(range(keys))], poison=poison, handler=pick(range(handlers)))
        simulated.run(pick([0.3, 3, 40]) if simulated.is_down else 15)
    simulated.is_down = False
    while simulated.scheduler.unfinished_record_count and simulated.now < 600:
        simulated.run(1)
    simulated.run(1)
    simulated.assert_complete_and_in_order()


@pytest.mark.parametrize("seed", range(60))
def test_in_any_mix_good_records_are_handled_and_bad_ones_become_dead_letters(seed):
    run_mix(seed)


@pytest.mark.parametrize("options", [{}, {"outage_on": ()}])
def test_a_burst_of_bad_records_is_no_outage(options):
    simulated = SimulatedListener(retry=[0.5], workers=4, **options)
    simulated.add(range(500), poison=RuntimeError if options else KeyError)
    simulated.run(10)
    simulated.assert_complete_and_in_order()
    assert len(simulated.calls) == 1_000


@pytest.mark.parametrize("error", [ConnectionError, RuntimeError])
def test_a_busy_second_handler_neither_hides_an_outage_nor_prevents_its_end(error):
    simulated = SimulatedListener(handlers=2, retry=[0.5], error=error)
    simulated.is_down, simulated.call_seconds_max = True, 0.1
    for n in range(600):
        simulated.add([n], handler=int(n > 40 or n % 2))
    simulated.run(5)
    assert simulated.admission.problem()
    assert len(simulated.finished) > 40
    simulated.is_down = False
    simulated.run(40)
    simulated.assert_complete_and_in_order([0, 2] if error is RuntimeError else [])
    assert simulated.finished[-1] == 599


@pytest.mark.parametrize("error", [ConnectionError, RuntimeError])
def test_a_handler_that_fails_for_a_third_of_its_records_keeps_its_speed(error):
    simulated = SimulatedListener(retry=[1], workers=4)
    for n in range(600):
        simulated.add([n], poison=error if simulated.random.random() < 0.33 and n < 590 else None)
    simulated.run(10)
    simulated.assert_complete_and_in_order()


def test_a_probe_that_hangs_neither_prolongs_the_outage_nor_costs_an_attempt():
    simulated = SimulatedListener(retry=[], workers=2)
    simulated.add([0])
    simulated.end(simulated.take(), ConnectionError())
    hanging = simulated.take()
    simulated.add([1])
    simulated.run(70)
    assert simulated.finished == [1]
    simulated.end(hanging, TimeoutError())
    simulated.run(1)
    simulated.assert_complete_and_in_order()


def test_one_success_between_two_outages_makes_no_dead_letter():
    simulated = SimulatedListener(retry=[], error=ConnectionError)
    simulated.is_down = True
    simulated.add(n % 5 for n in range(50))
    for _ in range(5):
        simulated.run(20)
        simulated.now += 10
        simulated.end(simulated.take(), None)
    simulated.is_down = False
    simulated.run(20)
    simulated.assert_complete_and_in_order()


@pytest.mark.parametrize("retry", [[], [1, 1]])
def test_a_long_run_of_poison_delays_good_records_only_briefly(retry):
    simulated = SimulatedListener(retry=retry)
    simulated.add(range(300), poison=RuntimeError)
    simulated.add(range(300, 310))
    simulated.run(15)
    simulated.assert_complete_and_in_order()


def test_a_lone_record_with_an_ordinary_error_has_exactly_its_attempts():
    simulated = SimulatedListener(retry=[1, 10])
    simulated.add([0], poison=RuntimeError)
    simulated.run(13)
    assert (simulated.dead, len(simulated.calls)) == ([0], 3)


def test_a_record_that_cannot_connect_while_others_succeed_becomes_a_dead_letter():
    simulated = SimulatedListener(retry=[1, 10], error=ConnectionError)
    simulated.is_down = True
    simulated.add([0])
    simulated.run(0.5)
    simulated.is_down = False
    simulated.add([1])
    simulated.run(0.1)
    simulated.is_down = True
    simulated.run(13)
    assert simulated.finished == [1, 0]


def test_the_first_record_of_an_outage_waits_for_the_next_fetch():
    simulated = SimulatedListener(retry=[], error=ConnectionError)
    simulated.add([0], poison=RuntimeError)
    simulated.run(0.1)
    simulated.is_down = True
    simulated.add(range(20))
    simulated.run(5)
    assert not simulated.dead


def test_a_record_has_all_its_attempts_after_an_outage():
    simulated = SimulatedListener(retry=[1, 1, 1], error=ConnectionError)
    simulated.is_down = True
    simulated.add([0], poison=RuntimeError)
    simulated.run(30)
    simulated.is_down = False
    simulated.add([1])
    simulated.run(30)
    calls = [numbers for _, numbers in simulated.calls]
    assert calls[calls.index([1]) + 1 :] == [[0]] * 4
    assert simulated.dead == [0]


def test_rejections_are_no_outage():
    simulated = SimulatedListener(error=Reject)
    simulated.is_down = True
    simulated.add(range(50))
    simulated.run(1)
    assert len(simulated.dead) == 50


def test_the_success_of_an_earlier_call_does_not_end_an_outage():
    simulated = SimulatedListener(workers=2, retry=[])
    simulated.add([0])
    slow = simulated.take()
    simulated.is_down = True
    simulated.add(range(1, 20))
    simulated.run(5)
    simulated.end(slow, None)
    simulated.run(1)
    assert simulated.admission.problem()
    assert sorted(simulated.dead) == [1, 2]


def test_resume_releases_records_that_are_all_poison_but_not_after_a_pause():
    simulated = SimulatedListener(retry=[1])
    simulated.add(range(4), poison=RuntimeError)
    simulated.run(30)
    simulated.admission.pause()
    assert simulated.admission.problem() is None
    simulated.admission.resume()
    simulated.run(30)
    assert sorted(simulated.dead) == [0, 1]
    assert "app.resume()" in simulated.admission.problem()
    simulated.admission.resume()
    simulated.run(3)
    simulated.assert_complete_and_in_order()


def test_an_outage_ends_with_its_partitions_and_leaves_their_records():
    simulated = SimulatedListener(retry=[])
    simulated.is_down = True
    simulated.add(range(20))
    simulated.run(5)
    simulated.scheduler.revoke(simulated.scheduler.partitions)
    simulated.triage.on_revoked(simulated.now)
    simulated.run(1)
    assert (simulated.admission.problem(), sorted(simulated.dead)) == (None, [0, 1])


def test_without_pause_on_outage_every_record_uses_up_its_attempts():
    simulated = SimulatedListener(retry=[0], pause_on_outage=False)
    simulated.is_down = True
    simulated.add(range(20))
    simulated.run(2)
    assert (len(simulated.dead), len(simulated.calls)) == (20, 40)


@pytest.mark.parametrize("batch", [None, 4])
def test_a_rate_allows_no_burst_after_an_idle_time(batch):
    simulated = SimulatedListener(rate=2, workers=8, batch=batch)
    simulated.run(60)
    simulated.add(range(100))
    simulated.run(10)
    assert 16 <= len(simulated.finished) <= 24


def test_a_batch_starts_when_it_is_full_or_its_oldest_record_has_waited():
    simulated = SimulatedListener(batch=3, batch_wait=5)
    for keys in ([0], [1], [2, 3], [4]):
        simulated.add(keys)
        simulated.run(1)
    simulated.run(10)
    assert [(int(at), numbers) for at, numbers in simulated.calls] == [(2, [0, 1, 2]), (7, [3, 4])]


def test_a_batch_that_waits_does_not_stop_the_fetching():
    simulated = SimulatedListener(batch=2_000, batch_wait=5)
    simulated.add(range(1_500))
    simulated.run(1)
    assert simulated.scheduler.next_fetch_exclusions() == set()


@pytest.mark.parametrize("options", [{}, {"batch": 5}, {"order": "partition", "partitions": 2}])
def test_bad_records_that_block_every_key_do_not_wait_for_a_person(options):
    simulated = SimulatedListener(retry=[1], **options)
    simulated.add([0, 1], poison=RuntimeError)
    simulated.add([0, 1] * 5)
    simulated.run(0.7)
    assert not simulated.finished
    simulated.run(4)
    simulated.assert_complete_and_in_order()


@pytest.mark.parametrize("options", [{}, {"workers": 4}, {"batch": 5}])
@pytest.mark.parametrize("retry", [[], [1], [1, 10, 60]])
@pytest.mark.parametrize(("bad", "key"), [(2, 0), (3, 0), (3, 2), (20, 0), (20, 14), (20, 19)])
def test_a_good_record_waits_about_as_long_as_the_retries_before_it(bad, key, retry, options):
    """In pipeshub-ai/pipeshub-ai#3037, failures that never counted blocked a partition."""
    simulated = SimulatedListener(retry=retry, **options)
    simulated.add(range(bad), poison=RuntimeError)
    simulated.add([key])
    simulated.run(1.5 * sum(retry) + 10)
    assert bad in simulated.finished
    for number in simulated.dead:
        times = [at for at, numbers in simulated.calls if numbers == [number]]
        assert len(times) > len(retry)
        assert times[-1] - times[0] >= sum(retry)


def test_a_second_bad_record_of_a_key_makes_way_too():
    simulated = SimulatedListener(retry=[1])
    simulated.add([0, 1, 0], poison=RuntimeError)
    simulated.add([0])
    simulated.run(30)
    simulated.assert_complete_and_in_order()


def test_two_bad_records_on_a_quiet_topic_end_their_own_pause():
    simulated = SimulatedListener()
    for _ in range(2):
        simulated.add([0, 1], poison=RuntimeError)
        simulated.run(60)
        assert simulated.admission.problem()
        simulated.run(25)
        simulated.assert_complete_and_in_order()
        simulated.run(300)


def test_an_outage_does_not_cost_each_record_of_a_quiet_topic():
    simulated = SimulatedListener(retry=[1])
    simulated.is_down = True
    for key in range(30):
        simulated.add([key])
        simulated.run(20)
    assert simulated.dead == [0, 1]


@pytest.mark.parametrize(
    ("options", "keys", "dead"),
    [
        ({}, [0, 1] * 9, 6),
        ({}, [0, 1, 2], 2),
        ({}, [*range(200)] * 2, 2),
        ({"error": ConnectionError}, [0, 1] * 9, 0),
        ({"outage_on": RuntimeError}, [0, 1] * 9, 0),
        ({"retry": [1, ...]}, [0, 1] * 9, 0),
        ({"retry": [3_600]}, [0, 1] * 9, 0),
    ],
)
def test_a_long_outage_gives_up_its_first_records_and_a_few_that_block_probes(options, keys, dead):
    simulated = SimulatedListener(**options)
    simulated.is_down = True
    simulated.add(keys)
    simulated.run(1_100)
    assert len(simulated.dead) == dead
