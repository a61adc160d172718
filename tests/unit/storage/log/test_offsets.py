"""The offsets of a log have one owner, which keeps them in order."""

from __future__ import annotations

import ast
from collections.abc import Callable
from pathlib import Path

import pytest

from ottla.core.errors import InvariantError
from storage.log import offsets as offsets_module
from storage.log.offsets import LogOffsets

OWNER = Path(offsets_module.__file__)
ROOT = OWNER.parents[2]
INITIAL = {
    "deleted_below": 2,
    "log_start_offset": 4,
    "log_end_offset": 10,
    "recovery_point": 8,
    "index_point": 6,
}
FIELDS = {name for name in vars(LogOffsets(**INITIAL)) if not name.startswith("_")}
NOT_LOGS = {
    "broker/api/handlers/fetch.py": {"data"},
    "broker/mirror/copying/follow_ups.py": {"data"},
    "broker/replication/state/partition_machine.py": {"follower"},
    "storage/inspection/log_check.py": {"report"},
    "storage/inspection/verdicts.py": {"batches"},
    "storage/recovery/tail_scan.py": {"batches"},
}
"""The variables of other types whose fields have the same names."""


def assigned_objects(source: str) -> set[str]:
    """Return the expressions on which the source assigns a field with an offset's name."""
    return {
        ast.unparse(node.value)
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Attribute)
        and isinstance(node.ctx, ast.Store)
        and node.attr in FIELDS
    }


def test_only_the_owner_assigns_the_offsets_of_a_log() -> None:
    found = {}
    for path in [*ROOT.glob("storage/**/*.py"), *ROOT.glob("broker/**/*.py")]:
        source, name = path.read_text(), path.relative_to(ROOT).as_posix()
        if path == OWNER or not any(field in source for field in FIELDS):
            continue
        # Outside the package of the log, `self` is an object of another class.
        allowed = set() if path.parent == OWNER.parent else {"self", *NOT_LOGS.get(name, ())}
        if objects := assigned_objects(source) - allowed:
            found[name] = objects
    assert found == {}


@pytest.mark.parametrize(
    "source", ["log.recovery_point = 0", "log.truncations += 1", "size, log.log_end_offset = end"]
)
def test_the_scan_finds_each_kind_of_assignment(source: str) -> None:
    assert assigned_objects(source) == {"log"}


@pytest.fixture
def offsets() -> LogOffsets:
    return LogOffsets(**INITIAL)


def starts(offsets: LogOffsets) -> tuple[int, int]:
    return offsets.deleted_below, offsets.log_start_offset


def ends(offsets: LogOffsets) -> tuple[int, int]:
    return offsets.written_end_offset, offsets.log_end_offset


def points(offsets: LogOffsets) -> tuple[int, int]:
    return offsets.index_point, offsets.recovery_point


@pytest.mark.parametrize(
    "wrong", [{"deleted_below": 5}, {"log_start_offset": 11}, {"recovery_point": 11}]
)
def test_a_log_cannot_open_with_offsets_out_of_order(wrong: dict[str, int]) -> None:
    with pytest.raises(InvariantError, match="out of order"):
        LogOffsets(**INITIAL | wrong)


@pytest.mark.parametrize("legal", [{"recovery_point": 0}, {"index_point": 9}])
def test_a_log_opens_with_points_that_older_checkpoints_hold(legal: dict[str, int]) -> None:
    assert ends(LogOffsets(**INITIAL | legal)) == (10, 10)


@pytest.mark.parametrize(
    "change",
    [
        lambda offsets: offsets.advance_log_end_offset(10),
        lambda offsets: offsets.advance_written_end_offset(9),
        lambda offsets: offsets.raise_log_start(11, deleted_below=2),
        lambda offsets: offsets.raise_log_start(5, deleted_below=6),
        lambda offsets: offsets.raise_recovery_point(11, index_point=6),
        lambda offsets: offsets.raise_recovery_point(10, index_point=11),
        lambda offsets: offsets.end_truncation(11),
        lambda offsets: offsets.raise_synced_end_offset(11),
    ],
)
def test_a_change_out_of_order_is_refused(
    offsets: LogOffsets, change: Callable[[LogOffsets], None]
) -> None:
    with pytest.raises(InvariantError):
        change(offsets)
    assert (starts(offsets), points(offsets), ends(offsets)) == ((2, 4), (6, 8), (10, 10))


def test_the_writer_may_finish_before_the_append_does(offsets: LogOffsets) -> None:
    offsets.advance_written_end_offset(12)
    offsets.raise_recovery_point(10, index_point=6)
    offsets.advance_log_end_offset(12)
    assert (points(offsets), ends(offsets)) == ((6, 10), (12, 12))


def test_the_log_start_may_pass_what_is_written_and_never_falls(offsets: LogOffsets) -> None:
    offsets.advance_log_end_offset(12)
    offsets.raise_log_start(12, deleted_below=11)
    offsets.raise_log_start(5, deleted_below=5)
    assert (starts(offsets), ends(offsets)) == ((11, 12), (10, 12))


def test_a_truncation_lowers_every_offset_above_it(offsets: LogOffsets) -> None:
    offsets.begin_truncation(1)
    assert (starts(offsets), points(offsets), ends(offsets)) == ((1, 1), (1, 1), (10, 10))
    offsets.end_truncation(1)
    assert ends(offsets) == (1, 1)


@pytest.mark.parametrize("start_stays", [False, True])
@pytest.mark.parametrize(("offset", "deleted_below"), [(1, 1), (20, 2)])
def test_a_reset_proves_no_more_deletions_than_before(
    offsets: LogOffsets, offset: int, deleted_below: int, start_stays: bool
) -> None:
    offsets.begin_truncation(0, start_stays=start_stays)
    assert starts(offsets) == ((2, 4) if start_stays else (0, 0))
    offsets.end_reset(offset, deleted_below=2)
    assert starts(offsets) == (deleted_below, offset)
    assert (points(offsets), ends(offsets)) == ((0, 0), (offset, offset))
