"""The interface between the runtime and a coordinator.

A coordinator, or *machine*, is the state of one partition of an internal topic. A *decision* is a
function that handles one request or deadline. Its *ticket* identifies the request, and its *turn*
collects the records and responses.

A coordinator is pure: it receives the time in its `DecisionEffects` and does no I/O. Only `replay`
changes the state that is in its log. The runtime handles a request in four steps:

    decide(machine, ticket, turn)     reads the state, fills `turn.records` and `turn.responses`
    the runtime appends the records   only if the leader epoch is still the same
    machine.replay(record)            for each record, in the same step: no other step in between
    the runtime sends the responses   once everything that the decision saw is committed

Only a decision may call `slicing.pause`, which lets the event loop run other tasks. The machine
does not change during the pause, but the cluster's metadata may. `encode`, `replay` and
`replay_end` must not pause.

State that is not in the log, such as deadlines and waiting requests, may change in `decide`. It is
lost with the leadership. A failed append discards the whole machine.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from struct import Struct
from typing import Final, Protocol, Self, TypeAlias, TypeVar

from ottla.core.errors import DecodeError

RecordT = TypeVar("RecordT")

RequestTicket: TypeAlias = int
"""Identifies a request that waits for its response; unique within a runtime."""
VERSION_STRUCT: Final = Struct(">h")


class DatedRecord:
    """A record that needs the time at which it was written, although its value has no such field.

    The runtime replays the result of `written_at`, with the timestamp that the log stores.
    """

    __slots__ = ()

    def written_at(self, timestamp_ms: int) -> Self:
        """Return a copy of the record that has this wall time."""
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class DecisionTime:
    """The time of one decision: monotonic for deadlines, wall time for stored timestamps."""

    now_ms: int
    timestamp_ms: int
    unconfirmed_ms: int = 0
    """How far this broker's wall clock is ahead of the time that the cluster has confirmed.

    A clock that jumps ahead must not make stored state expire early.
    """

    @property
    def expiry_timestamp_ms(self) -> int:
        """The wall time with which the expiry of stored state is decided.

        It never exceeds the time that the cluster has confirmed.
        """
        return self.timestamp_ms - self.unconfirmed_ms


@dataclass(slots=True)
class DecisionEffects[RecordT]:
    """Collects the effects of handling one request or deadline: records, responses and metrics.

    The runtime applies them in the order of the numbered fields.
    """

    moment: DecisionTime
    records: list[RecordT] = field(default_factory=list)
    """1. The records to append and replay, in order. If they exceed a batch, they form several."""
    responses: list[tuple[RequestTicket, object]] = field(default_factory=list)
    """2. Responses, sent once `records` and all earlier records are committed. A ProtocolError is
       raised to the request, and any other value is its result. A decision may also leave its
       request without a response, and respond to the ticket in a later turn.
    """
    notes: list[str] = field(default_factory=list)
    """3. Lines for the node's log."""
    counts: list[tuple[str, str, int]] = field(default_factory=list)
    """4. The changes of metrics, as (what, label, how many)."""
    producer: tuple[int, int] | None = None
    """(producer id, producer epoch) of the transaction to which `records` belong. They take effect
    once the transaction's marker commits them."""
    on_replayed: Callable[[int], None] | None = None
    """Receives the offset after `records`, in the step that replays them."""
    depends_on_end_offset: int | None = None
    """If set, the decision read only records below this offset, so its responses wait only until
    those records are committed.
    """

    def append(self, record: RecordT) -> None:
        self.records.append(record)

    def respond(self, ticket: RequestTicket, result: object) -> None:
        self.responses.append((ticket, result))

    def note(self, text: str) -> None:
        """Add a line for the node's log."""
        self.notes.append(text)

    def count(self, what: str, label: str = "", number: int = 1) -> None:
        """Add `number` to a metric. `label` must be one of a few values."""
        self.counts.append((what, label, number))


class CoordinatorStateMachine(Protocol[RecordT]):
    """The state of one partition."""

    def encode(self, record: RecordT) -> tuple[bytes, bytes | None]:
        """Return key and value as the log stores them; a value of None is a tombstone."""
        ...

    def decode(self, key: bytes, value: bytes | None) -> RecordT | None:
        """Decode what `encode` returned. Returns None if this version does not know the record
        type.

        Raises DecodeError if a record of a known kind is damaged, or if its value has an unknown
        version.
        """
        ...

    def replay(self, record: RecordT, producer_id: int | None = None) -> None:
        """Apply a record to the state. Accepts every record, and does the same live and on loading.

        If `producer_id` is given, the record is part of that producer's open transaction.
        """
        ...

    def replay_end(self, producer_id: int, *, is_commit: bool) -> bool:
        """Apply the marker that ends a producer's transaction, even if none is open.

        Return True if only a part of a large transaction was applied. The runtime then calls again.
        """
        ...

    def loaded(self, moment: DecisionTime) -> None:
        """Start the deadlines.

        Called once the whole log is replayed and committed, before any request.
        """
        ...

    def abandon(self, ticket: RequestTicket, turn: DecisionEffects[RecordT]) -> None:
        """Handle the loss of a waiting request's connection. Its response cannot be sent."""
        ...

    def next_deadline(self) -> int | None:
        """Return when `on_deadline` must be called, in monotonic ms; O(1)."""
        ...

    def on_deadline(self, turn: DecisionEffects[RecordT]) -> None:
        """Do a bounded part of the work whose deadline has passed. Later calls do the rest."""
        ...


def read_version(data: bytes) -> int:
    """Return the version at the start of a key or a value. Raises DecodeError if it is too short.

    The version of a key identifies the kind of record, and the version of a value its layout.
    """
    if len(data) < VERSION_STRUCT.size:
        raise DecodeError(f"a coordinator's record has a key or value of {len(data)} bytes")
    version: int = VERSION_STRUCT.unpack_from(data)[0]
    return version
