"""The share coordinator's state machine for one partition of __share_group_state.

A *share partition* is one partition as one share group (KIP-932) consumes it. The machine keeps the
delivery state of each share partition that maps to this partition, and rebuilds it by replaying the
log. A *snapshot* record has a whole state, and an *update* record has only changes. A *turn* is one
decision of the coordinator, and collects its records and responses.

`paced` lets a long loop yield to the event loop, and `no_pauses` forbids that in a function.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, assert_never

from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime, RequestTicket
from broker.shares.state import records
from broker.shares.state.interfaces import SharePartitionKey, ShareState, StateBatch
from broker.shares.state.merging import merge
from broker.shares.state.operations import Operation, OperationKind, Outcome
from broker.shares.state.records import Record, Snapshot, Tombstone, Update
from broker.shares.state.transitions import apply
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import no_pauses, paced

REWRITE_COST_MAX: Final = 1_000
"""The work limit for one call of `rewrite`. Each state batch costs 1, and each key
`_REWRITE_COST_PER_KEY`.
"""
_REWRITE_COST_PER_KEY: Final = 10
_READ_KINDS: Final = (OperationKind.READ, OperationKind.READ_SUMMARY)


class ShareCoordinatorMachine:
    """A `Coordinator` without deadlines. `exists` returns whether a key's partition exists."""

    __slots__ = ("_exists", "_snapshot_epochs", "_update_counts", "_updates_max", "states")

    def __init__(
        self, updates_per_snapshot: int, exists: Callable[[SharePartitionKey], bool]
    ) -> None:
        self._updates_max = updates_per_snapshot
        self._exists = exists
        self.states: dict[SharePartitionKey, ShareState] = {}
        self._snapshot_epochs: dict[SharePartitionKey, int] = {}
        self._update_counts: dict[SharePartitionKey, int] = {}

    # ---- decisions

    def execute(
        self, operations: Sequence[Operation], turn: DecisionEffects[Record]
    ) -> list[Outcome]:
        """Decide the operations in order. All changes of one key become one record.

        Every successful operation except READ_SUMMARY appends a record, even if it changes nothing.
        A coordinator that was replaced without knowing it cannot commit that record, so it never
        responds with an outdated state.
        """
        changed: dict[SharePartitionKey, ShareState | None] = {}
        written: dict[SharePartitionKey, list[StateBatch]] = {}
        replaced: set[SharePartitionKey] = set()
        outcomes: list[Outcome] = []
        for operation in paced(operations):
            key = operation.key
            before = changed.get(key, self.states.get(key))
            try:
                self._check_exists(operation)
                after = apply(before, operation)
            except ProtocolError as error:
                outcomes.append(error)
                continue
            outcomes.append(after if operation.kind in _READ_KINDS else None)
            if operation.kind is OperationKind.READ_SUMMARY:
                continue
            changed[key] = after
            if operation.kind is OperationKind.WRITE:
                written.setdefault(key, []).extend(operation.batches)
            else:
                replaced.add(key)
        for key, state in paced(changed.items()):
            if state is None:
                turn.append(Tombstone(key))
            elif key in replaced or self._update_counts[key] >= self._updates_max:
                turn.append(self._snapshot(key, state, turn.moment))
            else:
                turn.append(self._update(key, state, written[key]))
        return outcomes

    def rewrite(self, keys: list[SharePartitionKey], turn: DecisionEffects[Record]) -> None:
        """Pop keys from `keys` until the cost limit is reached, and append a record that supersedes
        all earlier records of each.

        That record is a snapshot, or a tombstone if the key's topic is deleted.
        """
        cost = 0
        while keys and cost < REWRITE_COST_MAX:
            key = keys.pop()
            cost += _REWRITE_COST_PER_KEY
            if (state := self.states.get(key)) is None:
                continue
            if self._exists(key):
                turn.append(self._snapshot(key, state, turn.moment))
                cost += len(state.batches)
            else:
                turn.append(Tombstone(key))

    def _check_exists(self, operation: Operation) -> None:
        if operation.kind is not OperationKind.DELETE and not self._exists(operation.key):
            raise ProtocolError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                "the share coordinator does not know the partition",
            )

    def _snapshot(
        self, key: SharePartitionKey, state: ShareState, moment: DecisionTime
    ) -> Snapshot:
        snapshot_epoch = (self._snapshot_epochs.get(key, -1) + 1) % 2**31
        return Snapshot(key, snapshot_epoch, state, moment.timestamp_ms)

    def _update(
        self, key: SharePartitionKey, state: ShareState, written: list[StateBatch]
    ) -> Update:
        lowest_offset = state.start_offset or 0
        return Update(
            key,
            self._snapshot_epochs[key],
            state.leader_epoch,
            state.start_offset,
            state.delivery_complete_count,
            [batch for batch in written if batch.last_offset >= lowest_offset],
        )

    # ---- the log

    def encode(self, record: Record) -> tuple[bytes, bytes | None]:
        return records.encode(record)

    def decode(self, key: bytes, value: bytes | None) -> Record | None:
        return records.decode(key, value)

    @no_pauses
    def replay(self, record: Record, producer_id: int | None = None) -> None:
        key = record.key
        match record:
            case Update():
                # Ignore an update whose snapshot was already deleted from the log. A later snapshot
                # or tombstone of the key follows.
                if (state := self.states.get(key)) is not None:
                    self.states[key] = merge(state, record.start_offset, record.batches)
                    self._update_counts[key] += 1
            case Snapshot():
                self.states[key] = record.state
                self._snapshot_epochs[key] = record.snapshot_epoch
                self._update_counts[key] = 0
            case Tombstone():
                if self.states.pop(key, None) is not None:
                    del self._snapshot_epochs[key], self._update_counts[key]
            case _:
                assert_never(record)

    @no_pauses
    def replay_end(self, producer_id: int, *, is_commit: bool) -> bool:
        """Do nothing, because no record of this topic belongs to a transaction."""
        return False

    def loaded(self, moment: DecisionTime) -> None:
        """Do nothing, because there are no deadlines to start."""

    def abandon(self, ticket: RequestTicket, turn: DecisionEffects[Record]) -> None:
        """Do nothing, because no request waits for a later decision."""

    def next_deadline(self) -> int | None:
        return None

    def on_deadline(self, turn: DecisionEffects[Record]) -> None:
        """Do nothing, because nothing is ever due."""
