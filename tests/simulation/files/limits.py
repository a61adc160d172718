"""The faults that a broker cannot detect. A limit excuses only the kinds of failure that it names,
and never a loss on another replica. The replica's other records are still compared."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.simulation.files.failures import Failure, FailureKind
from tests.simulation.files.scripts import SCRIPTS
from tests.simulation.files.settings import Case, Setup, Stop

_GAP = (FailureKind.SKIPPED, FailureKind.UNFOUND)
"""A replica that notices a loss leaves a gap, in which a search by time finds nothing."""
_SHORTER = (*_GAP, FailureKind.SHORTENED)
_FOREIGN = (FailureKind.WRONG, FailureKind.SEARCHED, FailureKind.UNFOUND)
"""A foreign segment has other records, with other times."""


class Limit(NamedTuple):
    reason: str
    kinds: tuple[FailureKind, ...]
    applies: Callable[[Case, Failure], bool]


def _has(case: Case, pattern: str) -> bool:
    return any(re.fullmatch(pattern, fault) for fault in case.faults)


def _is_in_tail(case: Case, failure: Failure) -> bool:
    """Whether the failure concerns the segments that were written just before a crash."""
    offset, tail = failure.offset, SCRIPTS[case.situation.kind].tail
    return case.situation.stop is not Stop.CLEAN and offset is not None and offset >= tail


def _tail_of_only_replica(case: Case, failure: Failure) -> bool:
    """Only a foreign segment explains a wrong record, and only lost bytes explain a shorter log."""
    has_gap, is_shorter = failure.kind in _GAP, failure.kind in _SHORTER
    verbs = "empty|truncate|shorten|age|exchange" if is_shorter else "swap"
    if has_gap:
        verbs += "|remove|swap"
    elif is_shorter and _has(case, r".*:manifest"):  # only the manifest lists the newest segment
        verbs += "|remove"
    is_touched = _has(case, rf"({verbs}):(\d+\.log|sealed)") or (
        is_shorter and _has(case, "age:all")
    )
    return case.situation.setup is Setup.SINGLE and is_touched and _is_in_tail(case, failure)


def _replaced_without_manifest(case: Case, failure: Failure) -> bool:
    """A foreign or older index explains only that aborted records count as committed."""
    if case.situation.setup is not Setup.MARKERS:
        return False
    has_both = _has(case, r"(swap|age|exchange):\d+\.txnsum") and _has(case, r".*\.txnindex")
    if (has_both or _has(case, r"(swap|age):indexes")) and failure.kind is FailureKind.ABORTED:
        return True
    return _has(case, r"(swap|age):(\d+\.log|all|sealed)")


def _foreign_before_last_segment(case: Case, failure: Failure) -> bool:
    offset = failure.offset
    is_sealed = offset is not None and offset < SCRIPTS[case.situation.kind].last_segment
    # After a power cut, the segment stays unnoticed only if the manifest is lost too.
    is_unlisted = case.situation.stop is Stop.CRASH or _has(case, r".*:manifest")
    return (
        is_unlisted
        and is_sealed
        and _has(case, r"swap:(\d+\.log|sealed)")
        and _is_in_tail(case, failure)
    )


def _deletion_forgotten(case: Case, failure: Failure) -> bool:
    setup = case.situation.setup
    if failure.kind is FailureKind.DELETED and setup not in (Setup.SINGLE, Setup.OUTAGE):
        return False
    lacks_manifest = setup is Setup.MARKERS or _has(case, r".*:(manifest|all)")
    return lacks_manifest and _has(case, r".*:/checkpoints")


def _older_log_of_only_replica(case: Case, _: Failure) -> bool:
    is_only = case.situation.setup is Setup.SINGLE
    return is_only and _has(case, r"age:all") and _has(case, r".*:/checkpoints")


def _journal_of_only_replica(case: Case, failure: Failure) -> bool:
    """The replica must notice this loss, so the limit excuses only a gap."""
    is_only = case.situation.setup is Setup.SINGLE
    is_lost = case.situation.stop is Stop.POWER and _has(
        case, r"(remove|empty):.*/appends\.journal"
    )
    return is_only and is_lost and _is_in_tail(case, failure)


LIMITS = (
    Limit(
        "the only replica has crashed, and nothing had recorded its newest segments yet",
        (*_SHORTER, *_FOREIGN),
        _tail_of_only_replica,
    ),
    Limit(
        "with marker files, no manifest tells a foreign or older file from the right one",
        (*_FOREIGN, FailureKind.ABORTED, FailureKind.DELETED, FailureKind.TABLE),
        _replaced_without_manifest,
    ),
    Limit(
        "a segment that was sealed in the second before a crash is in no manifest, and replicas "
        "compare only their last batch",
        _FOREIGN,
        _foreign_before_last_segment,
    ),
    Limit(
        "a replica has lost all its records of a deletion, and has not heard from a leader",
        (FailureKind.DELETED, FailureKind.EARLY),
        _deletion_forgotten,
    ),
    Limit(
        "the only replica has an older copy of its whole folder, and has lost the checkpoints",
        _SHORTER,
        _older_log_of_only_replica,
    ),
    Limit(
        "after a power cut, the only replica has lost the journal with its newest records",
        _GAP,
        _journal_of_only_replica,
    ),
)


def limit_of(case: Case, failure: Failure) -> Limit | None:
    fitting = (one for one in LIMITS if failure.kind in one.kinds and one.applies(case, failure))
    return next(fitting, None)
