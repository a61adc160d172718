"""A limit excuses only its own effect, and hides no other."""

from __future__ import annotations

from unittest import mock

import pytest

from storage.recovery import survey
from tests.simulation.files.limits import limit_of
from tests.simulation.files.settings import Case, settings_for
from tests.simulation.files.world import FileWorld
from tests.simulation.ledger import Violation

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


def failure_of(name: str) -> str:
    case = Case.parse(name)
    try:
        FileWorld(0, settings_for(case)).run()
    except Violation as violation:
        return str(violation).removeprefix(f"{case}: ")
    return ""


@pytest.mark.parametrize("name", FOREIGN_FOLDERS)
def test_the_only_replica_serves_no_record_of_another_partitions_folder(name: str) -> None:
    assert failure_of(name) == ""


@pytest.mark.parametrize("name", FOREIGN_FOLDERS)
def test_no_limit_excuses_the_records_of_another_partitions_folder(name: str) -> None:
    """In the first case, the excused return of deleted records is found first."""
    with mock.patch.object(survey, "_other_partition", return_value=None):
        failure = failure_of(name)
    assert failure.startswith("wrong")
    assert limit_of(Case.parse(name), failure) is None


@pytest.mark.parametrize(
    "name",
    [
        "plain/single/crash/remove:18.log",
        "plain/single/power/remove:18.log",
        "transactional/single/crash/truncate:14.log",
        "transactional/single/crash/age:all+remove:/checkpoints",
        "transactional/single/power/remove:/logs/appends.journal",
        pytest.param("plain/single/crash/empty:18.log", marks=REUSES_OFFSETS),
        pytest.param("plain/single/crash/remove:18.log+remove:manifest", marks=REUSES_OFFSETS),
    ],
)
def test_the_only_replica_skips_the_lost_offsets_of_its_newest_segment(name: str) -> None:
    failure = failure_of(name)
    assert failure.startswith("skipped")
    assert limit_of(Case.parse(name), failure) is not None


def test_only_a_lost_manifest_excuses_reusing_the_offsets_of_a_removed_segment() -> None:
    name, failure = "plain/single/crash/remove:18.log", "shortened: the latest offset is 18"
    assert limit_of(Case.parse(name), failure) is None
    assert limit_of(Case.parse(f"{name}+age:manifest"), failure) is not None
