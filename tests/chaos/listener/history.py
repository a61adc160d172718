"""What a campaign knows about one listener: its input, its calls, and what it wrote.

A *tenure* is one assignment of one partition to one process. All processes append their events to
one journal, with one write for each event. The journal thus has their order, and survives SIGKILL.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, TypeAlias

import msgspec

MODES = ("listener", "exactly-once")
"""Each is also the name of a handler, of its group and of its input topic."""
RETRY_SECONDS = (0.05, 0.3)
ATTEMPTS = len(RETRY_SECONDS) + 1

Tenure: TypeAlias = tuple[int, int]
"""The process id, and a serial number within the process."""


@dataclass(frozen=True, slots=True)
class Task:
    """The value of an input record. Its first `failures` attempts in each tenure fail."""

    number: int
    failures: int
    seconds: float


@dataclass(frozen=True, slots=True)
class Stored:
    """A record of the input topic, or what a dead letter reports about its original."""

    key: str
    value: bytes
    partition: int | None
    offset: int | None


@dataclass(frozen=True, slots=True)
class Input:
    """An acknowledged record. `failures` is None if its value cannot be decoded."""

    number: int
    failures: int | None
    stored: Stored

    @property
    def is_good(self) -> bool:
        return self.failures is not None and self.failures < ATTEMPTS


@dataclass(frozen=True, slots=True)
class Reply:
    """The value of an answer."""

    number: int
    tenure: Tenure


class Call(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The begin or the end of a call of the handler."""

    step: Literal["begin", "end"]
    tenure: Tenure
    number: int
    attempt: int


class Interruption(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A process left its group without a last commit."""

    process_id: int
    cause: str


@dataclass(slots=True)
class History:
    """Within a key, the lists have the order of their topics. Aborted records are left out."""

    inputs: list[Input] = field(default_factory=list)
    events: list[Call | Interruption] = field(default_factory=list)
    answers: list[tuple[str, Reply]] = field(default_factory=list)
    letters: list[Stored] = field(default_factory=list)
    seen_answers: list[tuple[str, Reply]] = field(default_factory=list)
    """What a reader received during the faults."""


class Journal:
    """Any thread of any process may append."""

    def __init__(self, folder: Path, mode: str) -> None:
        self._path = folder / f"{mode}.journal"
        self._file = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)

    def append(self, event: Call | Interruption) -> None:
        # Lines of 64 bytes never span two pages, between which SIGKILL could cut a write.
        os.write(self._file, msgspec.json.encode(event).ljust(63) + b"\n")

    def read(self) -> list[Call | Interruption]:
        return msgspec.json.Decoder(Call | Interruption).decode_lines(self._path.read_bytes())

    def close(self) -> None:
        os.close(self._file)
