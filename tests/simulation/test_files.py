"""Whatever happens to one replica's files, no other replica loses a record.

This is a sample. `make simulate-files` runs all cases.
"""

from __future__ import annotations

from functools import partial

import pytest

from tests.simulation.campaign import run_each, run_planted, shared_pool
from tests.simulation.files.campaign import SITUATIONS, run_case, run_situation
from tests.simulation.files.failures import FailureKind
from tests.simulation.files.limits import limit_of
from tests.simulation.files.planted import FILES_PLANTED
from tests.simulation.files.settings import Case, Setup, Stop
from tests.simulation.limits import JOBS

pytestmark = pytest.mark.process

SYMPTOMS = {
    "files: first offset is a deletion": FailureKind.LOST,
    "files: absent index is proof": FailureKind.ABORTED,
    "files: foreign segment accepted": FailureKind.WRONG,
    "files: unproven log leads": FailureKind.WRONG,
    "files: tail not compared": FailureKind.WRONG,
    "files: no probation": FailureKind.LOST,
    "files: lost folder unnoticed": FailureKind.SHORTENED,
}
MENDED = (
    "plain/usual/crash/remove:12.log+swap:18.log",
    "plain/usual/clean/remove:6.log+remove:/checkpoints",
    "plain/outage/clean/remove:all+remove:/checkpoints",
    "plain/outage/clean/age:all+age:/checkpoints",
    "plain/outage/crash/swap:18.log",
    "transactional/outage/crash/swap:all",
    "compacted/usual/power/swap:all",
    "compacted/usual/power/swap:13.log+age:/logs/stop.mark",
    "transactional/moved/crash/truncate:7.txnindex+age:manifest",
    "plain/markers/power/remove:/logs/meta.properties+age:/logs/stop.mark",
    "transactional/outage/crash/exchange:7.log+age:/checkpoints",
)
"""Each has found a fault in the product."""


def test_faults_of_one_or_two_files_cost_no_record_and_mislead_no_reader() -> None:
    """Each kind of log in each setup, with the stops in turn."""
    step = len(Stop)
    chosen = [SITUATIONS[n * step + n % step] for n in range(len(SITUATIONS) // step)]
    assert {one.setup for one in chosen} == {*Setup}
    for result in shared_pool(JOBS).map(partial(run_situation, seed=1), chosen):
        assert result.count
        failures = result.failures.items()
        assert {str(case): one for case, one in failures if not limit_of(case, one)} == {}


def test_cases_that_have_found_a_fault_pass() -> None:
    cases = [*map(Case.parse, MENDED)]
    for case, failure in zip(cases, shared_pool(JOBS).map(run_case, cases), strict=True):
        assert failure is None or limit_of(case, failure), f"{case}: {failure}"


def test_planted_faults_are_found_by_cases_that_pass_without_them() -> None:
    unplanted = run_each(0, [one.settings(0) for one in FILES_PLANTED], JOBS)
    assert [outcome.violation for outcome in unplanted if outcome.violation] == []
    for planted, found, _ in run_planted(FILES_PLANTED, JOBS):
        assert found is not None, planted.name
        assert f": {SYMPTOMS[planted.name]}: " in found.violation, planted.name


def test_the_only_replica_keeps_its_end_with_an_older_manifest_and_no_checkpoints() -> None:
    """The case fails only with the timing of its batch."""
    case = Case.parse("compacted/single/power/age:manifest+remove:/checkpoints")
    run = partial(run_situation, pattern="remove:/checkpoints")
    (result,) = shared_pool(JOBS).map(run, [case.situation])
    assert case not in result.failures
