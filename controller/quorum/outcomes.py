"""The possible outcomes of a command that was submitted to the controllers' Raft log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from ottla.core.errors import ErrorCode


@dataclass(frozen=True, slots=True)
class Applied:
    """The command is committed and applied.

    `result` is an exception if the state machine raised.
    """

    index: int
    term: int
    result: bytes | Exception


@dataclass(frozen=True, slots=True)
class NotAppended:
    """The command is not in the log and never will be."""

    leader_id: int | None


@dataclass(frozen=True, slots=True)
class OutcomeUnknown:
    """This voter cannot tell whether the command is or will be applied."""


@dataclass(frozen=True, slots=True)
class VoterChangeRejected:
    """The leader rejected a change of the voters, for the given reason."""

    code: ErrorCode
    message: str


Outcome: TypeAlias = Applied | NotAppended | OutcomeUnknown | VoterChangeRejected
