"""The verdict of the scenario `rolling-restart` follows from what a program prints."""

from __future__ import annotations

import pytest

from tests.conformance.compatibility.rolling_restart import CHANCE_ERRORS_MAX, Tally, judge

WORK = ("acknowledged 0", "acknowledged 1", "acknowledged 2", "read 0", "described")


def tally_of(*lines: str) -> Tally:
    tally = Tally(is_measuring=True)
    for second, line in enumerate(lines):
        tally.add(line, second)
    return tally


@pytest.mark.parametrize("omitted", WORK)
def test_every_role_and_partition_must_make_progress(omitted: str) -> None:
    assert tally_of(*WORK).missing_work(0, 0) is None
    assert tally_of(*(line for line in WORK if line != omitted)).missing_work(0, 0)


def test_a_gap_is_measured_within_one_partition() -> None:
    assert tally_of(*WORK, "acknowledged 3").longest_gap_s == len(WORK)


@pytest.mark.parametrize(
    ("more", "passed"), [(CHANCE_ERRORS_MAX, True), (CHANCE_ERRORS_MAX + 1, False)]
)
def test_more_errors_than_on_kafka_are_a_failure(more: int, passed: bool) -> None:
    error = "error admin: refused"
    assert judge(tally_of(*[error] * (1 + more)), tally_of(error), 0).passed is passed


def test_a_client_that_stops_working_fails_without_any_error() -> None:
    assert not judge(Tally(failure="records are not read"), Tally(), 0).passed
