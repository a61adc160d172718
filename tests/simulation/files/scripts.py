"""What is written to each kind of log. All partitions get the same offsets, sizes and leader
epochs, but other values, timestamps and producers."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from broker.replication.interfaces import LeaderAppendResult, TransactionMarker
from broker.replication.partition import Partition
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch
from tests.simulation.ageing.history import History
from tests.simulation.files.settings import DONOR, Kind
from tests.simulation.loop import EPOCH_MS

_VALUE_BYTES = 105
"""Three batches of two records and a marker fill a segment."""
_RETENTION_MS = 3_600_000
_EXPIRY_MS = 2_000
"""The records below `Script.first_segment` expire this long after the start of a run."""
SMALL_FILES = {
    "segment.bytes": "1024",
    "index.interval.bytes": "200",
    "file.delete.delay.ms": "500",
}


class Write(NamedTuple):
    """One batch with a record for each letter. A capital is the tombstone of its small letter."""

    keys: str
    producer: int | None = None
    """With a producer, the batch belongs to its transaction."""


class End(NamedTuple):
    producer: int
    is_commit: bool


Step = Write | End


@dataclass(frozen=True, slots=True)
class Script:
    """The steps, in the order of the fields. The older copies of files are made after `early`."""

    configs: dict[str, str]
    early: tuple[Step, ...]
    later: tuple[Step, ...]
    """Retention, DeleteRecords and compaction follow, and the checkpoints are saved."""
    last: tuple[Step, ...]
    """The broker stops before its next background sync."""
    tail: int
    """The base offset of the segment in which `last` begins."""
    last_segment: int
    afterwards: Step = Write("z")  # noqa: RUF009 - immutable
    """Written when the victim leads again."""
    deleted_below: int = 0
    first_segment: int = 0
    """The base offset of the first segment that retention leaves."""
    erased_keys: frozenset[bytes] = field(default_factory=frozenset)
    """Compaction removes their values, and then their tombstones."""


_FIVE, _THREE, _TWO = ((Write("ab"),) * count for count in (5, 3, 2))

SCRIPTS = {
    Kind.PLAIN: Script(
        {"retention.ms": str(_RETENTION_MS)},
        _FIVE,
        _THREE,
        _TWO,
        tail=12,
        last_segment=18,
        deleted_below=9,
        first_segment=6,
    ),
    Kind.TIERED: Script(
        {"remote.storage.enable": "true", "local.retention.ms": str(_RETENTION_MS)},
        _FIVE,
        _THREE,
        _TWO,
        tail=12,
        last_segment=18,
        deleted_below=3,
        first_segment=6,
    ),
    Kind.TRANSACTIONAL: Script(
        {},
        early=(
            *(Write("ab", 1), End(1, True), Write("cd", 2), Write("ef", 1)),
            *(Write("gh", 2), End(2, False)),
        ),
        later=(
            *(Write("ij", 2), End(2, False), Write("k", 1)),
            *(Write("lm", 2), End(1, False), Write("n", 3)),
        ),
        last=(End(2, True), Write("o")),
        tail=14,
        last_segment=14,
        afterwards=End(3, False),
    ),
    Kind.COMPACTED: Script(
        {
            "cleanup.policy": "compact",
            "min.cleanable.dirty.ratio": "0.01",
            "delete.retention.ms": "100",
        },
        early=(Write("ab"), Write("cd"), Write("ef"), Write("Bag")),
        later=(Write("hi"), Write("jk"), Write("lm")),
        # No compaction has seen these. The aborted value of "l" must not replace the committed one.
        last=(Write("lD", 1), End(1, False), Write("nE"), Write("op"), Write("qr")),
        tail=13,
        last_segment=20,
        erased_keys=frozenset({b"b"}),
    ),
}


class Author:
    """Writes the steps to one partition, and keeps its history."""

    def __init__(self, index: int, script: Script) -> None:
        self._script = script
        self.index = index
        self.history = History()
        self._sequences: dict[int, int] = {}

    def append(self, partition: Partition, step: Step) -> tuple[LeaderAppendResult, bytes]:
        """Return the result and the batch, for `note`. Raises ProtocolError."""
        if isinstance(step, End):
            producer_id = self._producer_id(step.producer)
            appended = partition.append_marker(TransactionMarker(producer_id, 0, 0, step.is_commit))
            batch = end_transaction_batch(
                producer_id, 0, 0, is_commit=step.is_commit, timestamp_ms=0
            )
            batch[:8] = appended.base_offset.to_bytes(8)
        else:
            batch = self._batch(step)
            appended = partition.append(memoryview(batch), acks=-1)
        return appended, bytes(batch)

    def _producer_id(self, producer: int) -> int:
        return 10 * self.index + producer

    def _batch(self, step: Write) -> bytearray:
        records = []
        for offset, key in enumerate(step.keys, len(self.history.records)):
            value = f"{self.index}:{offset}".encode().ljust(_VALUE_BYTES, b".")
            is_old = offset < self._script.first_segment
            age_ms = _RETENTION_MS - _EXPIRY_MS if is_old else 60_000
            timestamp_ms = EPOCH_MS - age_ms + 10 * offset - 25 * (self.index == DONOR)
            records.append(
                (key.lower().encode(), value if key.islower() else None, (), timestamp_ms)
            )
        if step.producer is None:
            return build_batch(records)
        sequence = self._sequences.get(step.producer, 0)
        self._sequences[step.producer] = sequence + len(records)
        return build_batch(
            records,
            producer_id=self._producer_id(step.producer),
            producer_epoch=0,
            base_sequence=sequence,
            transactional=True,
        )
