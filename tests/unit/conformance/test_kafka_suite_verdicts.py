"""The stages kafka-suite and streams-suite accept exactly the failures that their lists explain."""

import tomllib

import pytest

from tests.kafka_suite.verdicts import (
    Counts,
    Run,
    fault_of,
    is_to_run,
    read_left_out,
    unmatched,
)
from tests.support.paths import ROOT

LISTED = """
[[internals]]
reason = "It reads JMX."
fails_with = "no such metric"
tests = ["A#metric"]

[[differs]]
reason = "Ottla is faster."
fails_with = "expected: <5000>"
tests = ["A#interval[2]"]

[[not_run]]
reason = "It connects to the internet."
tests = ["A#outside"]
"""
EXCUSES = read_left_out(LISTED)


def run(method, trace="", number=1, has_cluster=True):
    status = "FAILED" if trace else "SUCCESSFUL"
    return Run(method, number, "", status, trace, 1.0, has_cluster)


def test_a_failure_that_is_not_listed_is_a_fault():
    assert fault_of(run("A#other", "wrong code\n\tat A"), EXCUSES) == "wrong code"
    assert fault_of(run("A#other"), EXCUSES) is None


def test_a_listed_test_that_passes_is_a_fault():
    assert "passes" in fault_of(run("A#metric"), EXCUSES)


def test_a_listed_test_must_fail_in_the_listed_way():
    assert fault_of(run("A#metric", "Error: no such metric"), EXCUSES) is None
    assert "another reason" in fault_of(run("A#metric", "records are lost"), EXCUSES)


def test_an_entry_with_a_number_excuses_only_that_run():
    assert fault_of(run("A#interval", "expected: <5000>", number=2), EXCUSES) is None
    assert fault_of(run("A#interval", "expected: <5000>", number=1), EXCUSES) is not None


def test_only_the_kind_not_run_keeps_a_test_from_running():
    assert [is_to_run(name, EXCUSES) for name in ("A#outside", "A#metric")] == [False, True]


def test_an_entry_without_a_test_is_reported():
    names = ["A#interval", "A#outside"]
    assert unmatched(EXCUSES, names, [run("A#interval")]) == ["A#interval[2]", "A#metric"]


def test_the_entries_of_another_part_are_not_reported():
    assert unmatched(EXCUSES, ["B#works"], [run("B#works")]) == []


def test_unit_tests_and_tests_of_internals_do_not_count():
    runs = [
        run("A#works"),
        run("A#parses", has_cluster=False),
        run("A#metric", "no such metric"),
        run("A#interval", "expected: <5000>", number=2),
    ]
    counts = Counts.of(runs, EXCUSES)
    assert (counts.passed, counts.applying, counts.internals) == (1, 2, 1)


def test_a_test_that_is_listed_twice_is_refused():
    with pytest.raises(ValueError, match="twice"):
        read_left_out(LISTED * 2)


@pytest.mark.parametrize("suite", ["kafka_suite", "streams_suite"])
def test_every_listed_test_has_one_part_a_reason_and_the_way_in_which_it_fails(suite):
    folder = ROOT / "tests" / suite
    listed = tomllib.loads((folder / "classes.toml").read_text())
    parts = listed["parts"].values() if "parts" in listed else [listed["classes"]]
    classes_of_parts = [{name.rpartition(".")[2] for name in part} for part in parts]
    for name, excuse in read_left_out((folder / "left_out.toml").read_text()).items():
        assert sum(name.partition("#")[0] in classes for classes in classes_of_parts) == 1, name
        assert excuse.reason.endswith("."), name
        assert bool(excuse.fails_with) == (excuse.kind != "not_run"), name
