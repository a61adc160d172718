"""The faults that a broker cannot detect. A limit excuses only the promises that it names, and
never a loss on another replica. The replica's other records are still compared."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.simulation.files.scripts import SCRIPTS
from tests.simulation.files.settings import Case, Setup, Stop


class Limit(NamedTuple):
    reason: str
    promises: tuple[str, ...]
    applies: Callable[[Case, str], bool]
    """Receives the case and the text of its failure."""


def _has(case: Case, pattern: str) -> bool:
    return any(re.fullmatch(pattern, fault) for fault in case.faults)


def _offset_in(failure: str) -> int | None:
    found = re.search(r"offset(?: is |s \[| )(\d+)", failure)
    return int(found[1]) if found else None


def _is_in_tail(case: Case, failure: str) -> bool:
    """Whether the failure concerns the segments that were written just before a crash."""
    offset, tail = _offset_in(failure), SCRIPTS[case.situation.kind].tail
    return case.situation.stop is not Stop.CLEAN and offset is not None and offset >= tail


def _has_gap(failure: str) -> bool:
    """A replica that notices a loss leaves a gap, in which a search by time finds nothing."""
    return failure.startswith("skipped") or failure.endswith("returns -1")


def _tail_of_only_replica(case: Case, failure: str) -> bool:
    """Only a foreign segment explains a wrong record, and only lost bytes explain a shorter log."""
    has_gap = _has_gap(failure)
    is_shorter = has_gap or failure.startswith("shortened")
    verbs = "empty|truncate|shorten|age|exchange" if is_shorter else "swap"
    if has_gap:
        verbs += "|remove|swap"
    elif is_shorter and _has(case, r".*:manifest"):  # only the manifest lists the newest segment
        verbs += "|remove"
    is_touched = _has(case, rf"({verbs}):(\d+\.log|sealed)") or (
        is_shorter and _has(case, "age:all")
    )
    return case.situation.setup is Setup.SINGLE and is_touched and _is_in_tail(case, failure)


def _replaced_without_manifest(case: Case, failure: str) -> bool:
    """A foreign or older index explains only that aborted records count as committed."""
    if case.situation.setup is not Setup.MARKERS:
        return False
    has_both = _has(case, r"(swap|age|exchange):\d+\.txnsum") and _has(case, r".*\.txnindex")
    if (has_both or _has(case, r"(swap|age):indexes")) and failure.startswith("aborted"):
        return True
    return _has(case, r"(swap|age):(\d+\.log|all|sealed)")


def _foreign_before_last_segment(case: Case, failure: str) -> bool:
    offset = _offset_in(failure)
    is_sealed = offset is not None and offset < SCRIPTS[case.situation.kind].last_segment
    # After a power cut, the segment stays unnoticed only if the manifest is lost too.
    is_unlisted = case.situation.stop is Stop.CRASH or _has(case, r".*:manifest")
    return (
        is_unlisted
        and is_sealed
        and _has(case, r"swap:(\d+\.log|sealed)")
        and _is_in_tail(case, failure)
    )


def _deletion_forgotten(case: Case, failure: str) -> bool:
    setup = case.situation.setup
    if failure.startswith("deleted") and setup not in (Setup.SINGLE, Setup.OUTAGE):
        return False
    lacks_manifest = setup is Setup.MARKERS or _has(case, r".*:(manifest|all)")
    return lacks_manifest and _has(case, r".*:/checkpoints")


def _older_log_of_only_replica(case: Case, failure: str) -> bool:
    is_only = case.situation.setup is Setup.SINGLE
    is_shorter = _has_gap(failure) or failure.startswith("shortened")
    return is_only and is_shorter and _has(case, r"age:all") and _has(case, r".*:/checkpoints")


def _journal_of_only_replica(case: Case, failure: str) -> bool:
    """The replica must notice this loss, so the limit excuses only a gap."""
    is_only = case.situation.setup is Setup.SINGLE
    is_lost = case.situation.stop is Stop.POWER and _has(
        case, r"(remove|empty):.*/appends\.journal"
    )
    return is_only and is_lost and _has_gap(failure) and _is_in_tail(case, failure)


LIMITS = (
    Limit(
        "the only replica has crashed, and nothing had recorded its newest segments yet",
        ("shortened", "skipped", "wrong", "searched"),
        _tail_of_only_replica,
    ),
    Limit(
        "with marker files, no manifest tells a foreign or older file from the right one",
        ("wrong", "searched", "aborted", "deleted", "table"),
        _replaced_without_manifest,
    ),
    Limit(
        "a segment that was sealed in the second before a crash is in no manifest, and replicas "
        "compare only their last batch",
        ("wrong", "searched"),
        _foreign_before_last_segment,
    ),
    Limit(
        "a replica has lost all its records of a deletion, and has not heard from a leader",
        ("deleted", "early"),
        _deletion_forgotten,
    ),
    Limit(
        "the only replica has an older copy of its whole folder, and has lost the checkpoints",
        ("shortened", "skipped", "searched"),
        _older_log_of_only_replica,
    ),
    Limit(
        "after a power cut, the only replica has lost the journal with its newest records",
        ("skipped", "searched"),
        _journal_of_only_replica,
    ),
)


def limit_of(case: Case, failure: str) -> Limit | None:
    promise = failure.partition(":")[0]
    fitting = (one for one in LIMITS if promise in one.promises and one.applies(case, failure))
    return next(fitting, None)
