"""When `ottla scrub` ends, and with which exit code."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ottla.cli.cluster import scrub
from ottla.client import Admin
from ottla.protocol.calls.scrub import DamagedRange, DirectoryStatus, ScrubStatus, damage_problems

ABSENT = ScrubStatus(broker_id=1, error="it is stopped or fenced")


def damaged(state):
    return DamagedRange(topic="t", partition=0, base_offset=5, end_offset=8, state=state)


def broker(state="idle", *damage, **fields):
    directory = DirectoryStatus(path="/data", state=state, **fields)
    return ScrubStatus(broker_id=1, directories=(directory,), damage=tuple(map(damaged, damage)))


RUNS = broker("requested")


@pytest.mark.parametrize(
    ("story", "code", "words"),
    [
        ([RUNS, broker("idle", "repairing"), broker(damage_count=1)], 0, "Repaired 1 damaged"),
        ([RUNS, ABSENT, ABSENT, RUNS, broker("scheduled")], 0, "is intact"),
        ([RUNS, broker("idle", "no_copy")], 1, "'ottla scrub give-up t 0 5'"),
        ([RUNS, broker("idle", "waiting")], 1, "give-up t 0 5 --force"),
        ([RUNS, ABSENT], 1, "broker 1 is not fully checked"),
        ([ABSENT, broker()], 1, "broker 1 is not fully checked"),
        ([RUNS, broker("offline", error="no disk")], 1, "no disk"),
        ([RUNS, broker("paused", was_stopped=True)], 1, "was stopped"),
    ],
)
def test_success_means_that_all_was_checked_and_repaired(ottla, monkeypatch, story, code, words):
    pauses = []
    clock = SimpleNamespace(sleep=pauses.append, monotonic=lambda: sum(pauses))
    monkeypatch.setattr(scrub, "time", clock)
    monkeypatch.setattr(Admin, "_scrub", lambda *_, **__: story[: len(pauses) + 1][-1:])
    done = ottla("scrub")
    assert done.code == code
    assert words in done.text + done.errors


@pytest.mark.parametrize(("typed", "trials"), [(b"y\n", [True, False]), (b"\n", [True])])
def test_giving_up_asks_on_a_terminal(ottla, monkeypatch, typed, trials):
    calls = []

    def give_up(*_, validate_only=False, **__):
        calls.append(validate_only)
        return [damaged("no_copy")]

    monkeypatch.setattr(Admin, "give_up_damage", give_up)
    monkeypatch.setattr(scrub, "must_ask", lambda yes: True)
    assert "offsets 5 to 7 of t-0" in ottla("scrub", "give-up", "t", "0", "6", stdin=typed).errors
    assert calls == trials


def test_the_ranges_of_a_partition_share_a_command_only_if_it_would_accept_them_all():
    first, second, third = (
        replace(damaged("no_copy"), base_offset=base, end_offset=base + 3) for base in (5, 8, 20)
    )
    (problem,) = damage_problems([first, second, third])
    assert problem.cause.startswith("offsets 5 to 10, 20 to 22 of t-0 are damaged")
    assert problem.steps[0].command == ("ottla", "scrub", "give-up", "t", "0", "--all")
    problems = damage_problems([first, replace(second, state="waiting")])
    assert [problem.steps[-1].command[5:] for problem in problems] == [("5",), ("8", "--force")]


@pytest.mark.parametrize("selection", [(), ("6", "--all")])
def test_giving_up_needs_either_an_offset_or_all_ranges(ottla, selection):
    assert ottla("scrub", "give-up", "t", "0", *selection).code == 2
