"""The states of a transaction, and the valid transitions.

The log contains the state, and only `replay` changes it. Once PREPARE_* is committed, the
transaction *will* end in this way, whatever fails. The next coordinator finds the state and writes
the markers, again if necessary.

Each state's docstring lists how requests are handled in it (Action), which states can follow
(Transition), and which can precede it (Previous).
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final


class TransactionState(IntEnum):
    """The state of a transactional id. The values are those of Kafka's log."""

    EMPTY = 0
    """The producer has its id and epoch, but has begun no transaction.

    Action: AddPartitionsToTxn, AddOffsetsToTxn, or a first batch (KIP-890) begin one. EndTxn has
    nothing to end and gets INVALID_TXN_STATE, except that KIP-890 allows an abort. InitProducerId
    gives the next epoch.
    Transition: → ONGOING; expired → removed.
    Previous: none, EMPTY, COMPLETE_COMMIT, COMPLETE_ABORT.
    """

    ONGOING = 1
    """Partitions have been added. Whether their records are committed is not decided yet.

    Action: more partitions are added. InitProducerId gets CONCURRENT_TRANSACTIONS and aborts the
    transaction with a higher epoch, which fences a producer with the lower one. The time-out aborts
    it in the same way.
    Transition: EndTxn → PREPARE_COMMIT or PREPARE_ABORT; InitProducerId, time-out → PREPARE_ABORT.
    Previous: EMPTY, ONGOING, COMPLETE_COMMIT, COMPLETE_ABORT.
    """

    PREPARE_COMMIT = 2
    """The commit is decided. The markers are being written to every partition.

    Action: a request to add partitions waits for the completion. For every other request, the
    producer gets CONCURRENT_TRANSACTIONS, and retries it.
    Transition: all markers are committed → COMPLETE_COMMIT.
    Previous: ONGOING.
    """

    PREPARE_ABORT = 3
    """The abort is decided. The state is like PREPARE_COMMIT, with abort markers.

    Previous: ONGOING. Under KIP-890 also EMPTY, COMPLETE_COMMIT and COMPLETE_ABORT, without
    partitions, because an abort gives a new epoch.
    """

    COMPLETE_COMMIT = 4
    """Committed in every partition. Like EMPTY, but a repeated commit is confirmed again.

    Previous: PREPARE_COMMIT.
    """

    COMPLETE_ABORT = 5
    """Aborted in every partition. Like EMPTY, but a repeated abort is confirmed again.

    Previous: PREPARE_ABORT.
    """

    DEAD = 6
    """Kafka's state while it deletes an id that nobody has used for long. Ottla writes a tombstone
    instead."""

    @property
    def shown(self) -> str:
        """The name that DescribeTransactions and ListTransactions use."""
        return "".join(part.capitalize() for part in self.name.split("_"))

    @property
    def is_prepared(self) -> bool:
        return self in (TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT)

    @property
    def is_idle(self) -> bool:
        """Whether no transaction is under way."""
        return self in _IDLE_STATES


_IDLE_STATES: Final = frozenset(
    {TransactionState.EMPTY, TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT}
)

VALID_PREVIOUS_STATES: Final = {
    TransactionState.EMPTY: _IDLE_STATES,
    TransactionState.ONGOING: _IDLE_STATES | {TransactionState.ONGOING},
    TransactionState.PREPARE_COMMIT: frozenset({TransactionState.ONGOING}),
    TransactionState.PREPARE_ABORT: _IDLE_STATES | {TransactionState.ONGOING},
    TransactionState.COMPLETE_COMMIT: frozenset({TransactionState.PREPARE_COMMIT}),
    TransactionState.COMPLETE_ABORT: frozenset({TransactionState.PREPARE_ABORT}),
    TransactionState.DEAD: frozenset(),
}
