"""The checker of listeners finds each planted violation, and accepts the allowed repeats."""

from dataclasses import replace

import pytest

from tests.chaos.listener.checker import judge
from tests.chaos.listener.history import Call, History, Input, Interruption, Reply, Stored

TENURES = {"a": (100, 0), "A": (100, 1), "b": (200, 0)}
FAILURES = {1: 0, 2: 1, 3: 3, 4: None, 5: 0, 6: 0}
"""Record 2 fails once, 3 is poison, and 4 is undecodable. Only 6 has another key."""
STORED = {n: Stored("other" if n == 6 else "key", b"%d" % n, 0, n) for n in range(1, 8)}
CALLS = "a1 a2 a6 a2.2 a3 a3.2 a3.3 a5"
ANSWERS = "a1 a6 a2 a5"
TAKE_OVER = "b2 b2.2 b3 b3.2 b3.3 b5"


def history(calls: str = CALLS, answers: str = ANSWERS, letters: str = "3 4") -> History:
    """`a2.3` is attempt 3 at record 2 in tenure a. `a2(` only begins, `a2)` only ends.

    `a!` interrupts the process of tenure a.
    """
    result = History([Input(n, failures, STORED[n]) for n, failures in FAILURES.items()])
    for word in calls.split():
        tenure = TENURES[word[0]]
        if word[1] == "!":
            result.events.append(Interruption(tenure[0], "SIGKILL"))
            continue
        steps = {"(": ["begin"], ")": ["end"]}.get(word[-1], ["begin", "end"])
        result.events += [Call(step, tenure, int(word[1]), int(word[3:4] or 1)) for step in steps]
    result.answers = [(STORED[int(n)].key, Reply(int(n), TENURES[t])) for t, n in answers.split()]
    result.letters = [STORED[int(n)] for n in letters.split()]
    return result


def kinds(planted: History, exactly_once: bool = False) -> set[str]:
    return set(judge(planted, exactly_once=exactly_once).violations)


@pytest.mark.parametrize(
    "allowed",
    [
        pytest.param(history(), id="another key overtakes a retry"),
        pytest.param(history(CALLS.replace("a2 a6", "a2( a6 a2)")), id="two keys at once"),
        pytest.param(history(f"a1 a2 a6 {TAKE_OVER}", "a1 a6 b2 b5"), id="handover in a retry"),
        pytest.param(history(f"a1 a6 a2( {TAKE_OVER} a2) a!", "a1 a6 b2 b5"), id="paused call"),
        pytest.param(history(f"{CALLS} a! {TAKE_OVER}", "a1 a6 b2 b5"), id="aborted answers"),
    ],
)
def test_a_correct_history_has_no_violation(allowed: History) -> None:
    assert not kinds(allowed, exactly_once=True)


@pytest.mark.parametrize(
    ("kind", "planted"),
    [
        ("lost", history(answers="a1 a2 a5")),
        ("calls overlap", history(CALLS.replace("a1 a2", "a1( a2( a1) a2)"))),
        ("call out of order", history("a1 a2 a6 a2.2 a3 a5 a3.2 a3.3")),
        ("call out of order", history(f"b5 {CALLS} a!")),
        ("call out of order", history(f"{CALLS} a5 a!")),
        ("call out of order", history(f"{CALLS} a! b1 b5")),
        ("call out of order", history(f"{CALLS} a! b2.2")),
        ("call out of order", history(CALLS.replace("a3.2", ""))),
        ("answer out of order", history(answers="a2 a1 a6 a5")),
        ("answer out of order", history(answers=f"{ANSWERS} a5")),
        ("answer out of order", history(f"a1 a6 {TAKE_OVER}", "b2 b5 a1 a6")),
        ("unexplained repeat", history(f"{CALLS} b5")),
        ("unexplained repeat", history(f"{CALLS} a! A5 b5")),
        ("phantom", history(f"{CALLS} a4")),
        ("phantom", history(answers=f"{ANSWERS} a3")),
        ("phantom", history(answers=f"{ANSWERS} a7")),
        ("phantom", history(answers=f"{ANSWERS} b5")),
        ("phantom", replace(history(), seen_answers=history(answers="b5").answers)),
        ("dead letter missing", history(letters="3")),
        ("dead letter missing", history(letters="4")),
        ("dead letter repeated", history(letters="3 4 3")),
        ("wrong dead letter", history(letters="2 3 4")),
    ],
)
def test_a_planted_violation_is_found(kind: str, planted: History) -> None:
    assert kinds(planted) == {kind}


def test_a_dead_letter_needs_all_attempts() -> None:
    assert "wrong dead letter" in kinds(history(CALLS.replace("a3.3", "")))


@pytest.mark.parametrize("change", [{"key": "k"}, {"value": b""}, {"partition": 1}, {"offset": 9}])
def test_a_dead_letter_must_match_its_original(change: dict) -> None:
    planted = replace(history(), letters=[STORED[3], replace(STORED[4], **change)])
    assert kinds(planted) == {"dead letter missing", "wrong dead letter"}


def test_an_answer_must_keep_its_key() -> None:
    planted = history(answers="a1 a2 a5")
    planted.answers.append(("key", Reply(6, TENURES["a"])))
    assert kinds(planted) == {"phantom", "lost"}


@pytest.mark.parametrize(("answers", "late"), [(f"{ANSWERS} b2 b5", 0), ("a1 a6 b2 b5 a2 a5", 2)])
def test_repeated_answers_are_counted_and_violate_exactly_once(answers: str, late: int) -> None:
    repeated = history(f"{CALLS} {TAKE_OVER} a!", answers)
    verdict = judge(repeated, exactly_once=False)
    assert not verdict.violations
    assert verdict.repeats == {"SIGKILL": 3}
    assert (verdict.repeated_answers, verdict.late_answers) == (2, late)
    assert kinds(repeated, exactly_once=True) == {"duplicated"}
