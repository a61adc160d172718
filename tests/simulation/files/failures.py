"""What a case can find. Limits judge a failure by its kind and its offset, never by its text."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class FailureKind(StrEnum):
    WRONG = "wrong"
    """A reader receives damaged bytes, or a record that nobody wrote at that offset."""
    ABORTED = "aborted"
    """An aborted record is served as committed."""
    DELETED = "deleted"
    """A deleted record is served."""
    EARLY = "early"
    """A deleted record is served by a replica that is not in sync yet."""
    TABLE = "table"
    """The last values of a compacted log's keys differ from those that were written."""
    SKIPPED = "skipped"
    """A reader passes over records, as at the gap that a replica leaves if it notices a loss."""
    UNFOUND = "unfound"
    """A search by time finds nothing, as in such a gap."""
    SEARCHED = "searched"
    """A search by time returns a later record, or a deleted one."""
    SHORTENED = "shortened"
    """The leader's log ends before the history does."""
    REUSED = "reused"
    """A new batch gets an offset of the history."""
    STUCK = "stuck"
    """The victim does not become a leader with all records."""
    LOST = "lost"
    """Another replica than the victim lacks records, or serves wrong ones."""
    FAILED = "failed"
    """The whole trial has raised an error."""
    ENDLESS = "endless"
    """The whole trial has exceeded its CPU time."""


@dataclass(frozen=True, slots=True)
class Failure:
    kind: FailureKind
    text: str
    """For people only."""
    offset: int | None = None
    """The first offset that is affected. If it is None, no limit for a range of offsets applies."""

    def __str__(self) -> str:
        return f"{self.kind}: {self.text}"


class Wrong(Exception):
    """A check has found one failure or several."""

    def __init__(self, *failures: Failure) -> None:
        super().__init__("; ".join(map(str, failures)))
        self.failures = failures
