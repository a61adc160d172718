"""The family `small-records`, with a shell script in place of the Go program."""

from __future__ import annotations

import contextlib

import pytest

from docs.generator.measurements import README_ROWS
from tests.benchmark.compare import small_records
from tests.benchmark.compare.samples import OTTLA
from tests.benchmark.compare.session import Session
from tests.benchmark.compare.small_records import CONSUME_ROW, PRODUCE_ROW
from tests.unit.benchmark.fake_system import FakeSystem

BURST_THEN_STEADY = """
case $1-$3 in
produce-retained)
    echo 1.01 9000; echo 10.01 90000; echo 20.01 100000; echo 25.01 105000; exec sleep 600;;
produce-kept) echo 0.5 $5;;
consume-kept) echo 1 5; echo 2 $5;;
esac
"""


@pytest.fixture
def measure(tmp_path, monkeypatch):
    def new_topic(session, settings):
        return "retained" if "retention.bytes" in settings else "kept"

    program = tmp_path / "program"
    monkeypatch.setattr(small_records, "_built", lambda: contextlib.nullcontext(str(program)))
    monkeypatch.setattr(small_records.os, "sync", lambda: None)
    monkeypatch.setattr(Session, "new_topic", new_topic)
    monkeypatch.setattr(FakeSystem, "cpu_seconds", lambda system: next(system.cpu))
    monkeypatch.setattr(FakeSystem, "cpu", iter(range(0, 300, 3)), raising=False)

    def run(script):
        program.write_text(f"#!/bin/sh\n{script}\n", "utf-8")
        program.chmod(0o755)
        session = Session(FakeSystem(OTTLA, []), is_short=False)
        small_records.run(session)
        return {sample.row: sample.value for sample in session.samples}

    return run


def test_the_producers_figures_leave_out_the_burst_at_the_start(measure):
    assert measure(BURST_THEN_STEADY) == pytest.approx(
        {
            PRODUCE_ROW: 1_000,
            f"{PRODUCE_ROW}: CPU of the nodes": 400,
            CONSUME_ROW: 4_000_000,
            f"{CONSUME_ROW}: CPU of the nodes": 0.75,
        }
    )


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ("echo 10 5; exit 1", "failed to produce"),
        ("echo 10 5; echo 11 6", "ended before the measured time"),
        ("echo 10 5; echo 25 5", "no progress"),
        (BURST_THEN_STEADY.replace("echo 2 $5", "exit 1"), "failed to consume"),
    ],
    ids=["producer fails", "producer ends", "producer stalls", "consumer fails"],
)
def test_a_load_that_breaks_fails_its_round(measure, script, error):
    with pytest.raises(RuntimeError, match=error):
        measure(script)


def test_a_program_that_hangs_is_ended(measure, monkeypatch):
    monkeypatch.setattr(small_records, "_SECONDS_MAX", 0.05)
    with pytest.raises(RuntimeError, match="did not end"):
        measure("exec sleep 600")


def test_the_readme_shows_both_rates():
    assert {PRODUCE_ROW, CONSUME_ROW} <= set(README_ROWS)


def test_the_result_names_the_version_of_the_client():
    name, version = small_records.client_version().split()
    assert name == "franz-go"
    assert all(part.isdigit() for part in version.split("."))
