"""The deadlines of keys, and the sweep over all keys."""

from __future__ import annotations

from itertools import islice

from hypothesis import given
from hypothesis import strategies as st

from broker.coordinators.runtime.deadlines import DeadlineQueue, PeriodicKeyScan


def test_the_earliest_comes_first() -> None:
    deadlines: DeadlineQueue[str] = DeadlineQueue()
    assert deadlines.next_deadline() is None
    deadlines.schedule_no_later_than("b", 20)
    deadlines.schedule_no_later_than("a", 10)
    assert deadlines.next_deadline() == 10
    assert deadlines.pop_due(9) is None
    assert [deadlines.pop_due(20) for _ in range(3)] == ["a", "b", None]
    assert len(deadlines) == 0


def test_only_an_earlier_time_replaces_an_entry() -> None:
    deadlines: DeadlineQueue[str] = DeadlineQueue()
    deadlines.schedule_no_later_than("a", 20)
    deadlines.schedule_no_later_than("a", 30)
    assert deadlines.next_deadline() == 20
    deadlines.schedule_no_later_than("a", 10)
    assert deadlines.pop_due(40) == "a"
    assert deadlines.pop_due(40) is None


def test_a_forgotten_key_does_not_wake() -> None:
    deadlines: DeadlineQueue[str] = DeadlineQueue()
    deadlines.schedule_no_later_than("a", 20)
    deadlines.forget("a")
    deadlines.forget("b")
    assert deadlines.next_deadline() is None
    deadlines.schedule_no_later_than("a", 20)  # the same number as the dead entry's
    assert deadlines.pop_due(20) == "a"


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 100)), max_size=300))
def test_as_a_dictionary_would_have_it(calls: list[tuple[int, int]]) -> None:
    deadlines: DeadlineQueue[int] = DeadlineQueue()
    slow: dict[int, int] = {}
    for key, due in calls:
        deadlines.schedule_no_later_than(key, due)
        slow[key] = min(due, slow.get(key, due))
        assert deadlines.next_deadline() == min(slow.values())
    for _ in range(len(slow)):
        first = min(slow.values())
        popped = deadlines.pop_due(first)
        assert popped is not None
        assert slow.pop(popped) == first


def test_a_round_looks_at_every_key_in_parts() -> None:
    sweep = PeriodicKeyScan(interval_ms=100)
    assert not sweep.is_due(1_000)
    sweep.start(0)
    assert (sweep.is_due(99), sweep.is_due(100)) == (False, True)
    assert list(sweep.part(lambda: "abc", 2, 100)) == ["a", "b"]
    assert sweep.due_ms == 100
    assert list(sweep.part(lambda: "xyz", 2, 150)) == ["c"]
    assert sweep.due_ms == 250


def test_keys_that_are_not_taken_come_in_the_next_part() -> None:
    sweep = PeriodicKeyScan(interval_ms=100)
    sweep.start(0)
    assert list(islice(sweep.part(lambda: "abc", 3, 100), 1)) == ["a"]
    assert list(sweep.part(lambda: "", 3, 100)) == ["b", "c"]


def test_a_round_without_keys_ends_at_once() -> None:
    sweep = PeriodicKeyScan(interval_ms=100)
    sweep.start(0)
    assert list(sweep.part(lambda: "", 3, 100)) == []
    assert sweep.due_ms == 200
