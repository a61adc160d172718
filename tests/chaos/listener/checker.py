"""Judges the history of a listener, without I/O. tests/chaos/README.md defines the violations."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field

from tests.chaos.listener.history import ATTEMPTS, Call, History, Input, Interruption, Tenure


@dataclass(slots=True)
class Verdict:
    violations: dict[str, list[str]] = field(default_factory=dict)
    """The cases of each kind."""
    repeats: Counter[str] = field(default_factory=Counter)
    """How often the handler finished a record again, by cause."""
    repeated_answers: int = 0
    late_answers: int = 0
    """Repeated answers that a replaced owner wrote behind an answer of its successor."""

    def add(self, kind: str, case: object) -> None:
        self.violations.setdefault(kind, []).append(str(case))


def judge(history: History, *, exactly_once: bool) -> Verdict:
    verdict = Verdict()
    finishers = _judge_calls(history, verdict)
    _judge_repeats(history, finishers, verdict)
    _judge_answers(history, finishers, verdict, exactly_once)
    _judge_letters(history, finishers, verdict)
    return verdict


def _judge_calls(history: History, verdict: Verdict) -> dict[int, list[Tenure]]:
    """Return the tenures that finished each record, by a success or by its last attempt."""
    inputs = {one.number: one for one in history.inputs if one.failures is not None}
    before = _predecessors(inputs.values())
    finishers: dict[int, list[Tenure]] = {}
    latest: dict[tuple[Tenure, str], Call] = {}

    def is_last(call: Call) -> bool:
        return call.attempt >= min((inputs[call.number].failures or 0) + 1, ATTEMPTS)

    def follows(previous: Call | None, call: Call) -> bool:
        if previous is None:
            return call.attempt == 1
        if is_last(previous):
            return call.attempt == 1 and before[call.number] == previous.number
        return (call.number, call.attempt) == (previous.number, previous.attempt + 1)

    for call in history.events:
        if not isinstance(call, Call):
            continue
        if call.number not in inputs:
            verdict.add("phantom", call)
            continue
        place = call.tenure, inputs[call.number].stored.key
        previous, latest[place] = latest.get(place), call
        if call.step == "end":
            if is_last(call):
                finishers.setdefault(call.number, []).append(call.tenure)
        elif previous is not None and previous.step == "begin":
            verdict.add("calls overlap", f"{call} during {previous}")
        elif (earlier := before[call.number]) is not None and earlier not in finishers:
            verdict.add("call out of order", f"{call} before record {earlier} was finished")
        elif not follows(previous, call):
            verdict.add("call out of order", f"{call} after {previous}")
    return finishers


def _judge_repeats(history: History, finishers: dict[int, list[Tenure]], verdict: Verdict) -> None:
    causes: dict[Tenure, str] = {}
    tenures: dict[int, set[Tenure]] = defaultdict(set)
    for event in history.events:
        if isinstance(event, Interruption):
            for tenure in tenures.pop(event.process_id, ()):
                causes.setdefault(tenure, event.cause)
        else:
            tenures[event.tenure[0]].add(event.tenure)
    for number, owners in finishers.items():
        repeats = len(owners) - 1
        explained = [causes[owner] for owner in owners if owner in causes][:repeats]
        verdict.repeats.update(explained)
        if len(explained) < repeats:
            verdict.add("unexplained repeat", f"record {number} in the tenures {owners}")


def _judge_answers(
    history: History, finishers: dict[int, list[Tenure]], verdict: Verdict, exactly_once: bool
) -> None:
    good = {one.number: one for one in history.inputs if one.is_good}
    before = _predecessors(good.values())
    tenures = dict.fromkeys(one.tenure for one in history.events if isinstance(one, Call))
    ranks = {tenure: rank for rank, tenure in enumerate(tenures)}
    answered: set[int] = set()
    highest: dict[str, int] = {}
    newest_rank: dict[str, int] = {}
    latest: dict[tuple[Tenure, str], int] = {}
    for key, reply in history.answers:
        number, tenure = reply.number, reply.tenure
        is_expected = number in good and good[number].stored.key == key
        if not is_expected or tenure not in finishers.get(number, ()):
            verdict.add("phantom", f"{reply} with key {key}")
            continue
        if number in answered:
            verdict.repeated_answers += 1
            verdict.late_answers += ranks[tenure] < newest_rank[key]
            if exactly_once:
                verdict.add("duplicated", reply)
        elif number < highest.get(key, number):
            verdict.add("answer out of order", f"{reply} behind record {highest[key]}")
        if (previous := latest.get((tenure, key))) not in (None, before[number]):
            verdict.add("answer out of order", f"{reply} behind record {previous} of its tenure")
        answered.add(number)
        latest[tenure, key] = number
        highest[key] = max(number, highest.get(key, number))
        newest_rank[key] = max(ranks[tenure], newest_rank.get(key, 0))
    for number in sorted(good.keys() - answered):
        verdict.add("lost", good[number])
    for answer in Counter(history.seen_answers) - Counter(history.answers):
        verdict.add("phantom", f"{answer} was read, but is not in the topic")


def _judge_letters(history: History, finishers: dict[int, list[Tenure]], verdict: Verdict) -> None:
    letters = Counter(history.letters)
    for one in history.inputs:
        if one.is_good:
            continue
        count = letters.pop(one.stored, 0)
        if count != 1:
            verdict.add("dead letter repeated" if count else "dead letter missing", one)
        elif one.failures is not None and one.number not in finishers:
            verdict.add("wrong dead letter", f"{one} did not have all its attempts")
    for letter in letters:
        verdict.add("wrong dead letter", letter)


def _predecessors(inputs: Iterable[Input]) -> dict[int, int | None]:
    """For the number of each record, that of the previous record with its key."""
    latest: dict[str, int] = {}
    before = {}
    for one in inputs:
        before[one.number] = latest.get(one.stored.key)
        latest[one.stored.key] = one.number
    return before
