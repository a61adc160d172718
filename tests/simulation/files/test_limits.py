"""A limit excuses only its own effect, and hides no other."""

from __future__ import annotations

from unittest import mock

import pytest

from storage.recovery import survey
from tests.simulation.files.campaign import run_case
from tests.simulation.files.failures import Failure, FailureKind
from tests.simulation.files.limits import limit_of
from tests.simulation.files.settings import Case

FOREIGN_FOLDERS = (
    "plain/single/clean/swap:all+remove:/checkpoints",
    "transactional/single/clean/swap:all+age:/checkpoints",
    "compacted/single/crash/swap:all",
)
REUSES_OFFSETS = pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="If somebody shortens the only replica's newest file after a crash, or removes it and "
    "the manifest, the replica silently reuses the offsets of the last seconds' batches outside "
    "the journal.",
)


@pytest.mark.parametrize("name", FOREIGN_FOLDERS)
def test_the_only_replica_serves_no_record_of_another_partitions_folder(name: str) -> None:
    assert run_case(Case.parse(name)) is None


@pytest.mark.parametrize("name", FOREIGN_FOLDERS)
def test_no_limit_excuses_the_records_of_another_partitions_folder(name: str) -> None:
    """In the first case, the excused return of deleted records is found first."""
    with mock.patch.object(survey, "_other_partition", return_value=None):
        failure = run_case(Case.parse(name))
    assert failure
    assert failure.kind is FailureKind.WRONG
    assert limit_of(Case.parse(name), failure) is None


@pytest.mark.parametrize(
    "name",
    [
        "plain/single/crash/remove:18.log",
        "plain/single/power/remove:18.log",
        "transactional/single/crash/truncate:14.log",
        "transactional/single/crash/age:all+remove:/checkpoints",
        "transactional/single/power/remove:/logs/appends.journal",
        "transactional/single/power/remove:partition.metadata+remove:/logs/appends.journal",
        pytest.param("plain/single/crash/empty:18.log", marks=REUSES_OFFSETS),
        pytest.param("plain/single/crash/remove:18.log+remove:manifest", marks=REUSES_OFFSETS),
    ],
)
def test_the_only_replica_skips_the_lost_offsets_of_its_newest_segment(name: str) -> None:
    failure = run_case(Case.parse(name))
    assert failure
    assert failure.kind is FailureKind.SKIPPED
    assert limit_of(Case.parse(name), failure) is not None


def test_only_a_lost_manifest_excuses_reusing_the_offsets_of_a_removed_segment() -> None:
    name, failure = "plain/single/crash/remove:18.log", Failure(FailureKind.SHORTENED, "", 18)
    assert limit_of(Case.parse(name), failure) is None
    assert limit_of(Case.parse(f"{name}+age:manifest"), failure) is not None


@pytest.mark.parametrize(("offset", "is_excused"), [(None, False), (11, False), (12, True)])
def test_the_offset_of_a_failure_decides_and_not_its_text(
    offset: int | None, is_excused: bool
) -> None:
    failure = Failure(FailureKind.SKIPPED, "offset 18", offset)
    assert bool(limit_of(Case.parse("plain/single/crash/remove:18.log"), failure)) == is_excused


def test_a_lost_journal_excuses_only_a_gap() -> None:
    case = Case.parse("plain/single/power/remove:/logs/appends.journal")
    excused = {kind for kind in FailureKind if limit_of(case, Failure(kind, "", 18))}
    assert excused == {FailureKind.SKIPPED, FailureKind.UNFOUND}
