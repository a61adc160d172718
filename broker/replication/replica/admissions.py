"""Tracks a leader's pending checks that a producer's transaction is open (KIP-890).

Before a transaction's first batch is appended, the leader asks the transaction coordinator whether
the transaction includes this partition. A `TransactionVerification` represents one such check. If
the transaction ends before the response arrives, the batch must be rejected, or it would open a
transaction that nobody ends.
"""

from __future__ import annotations

from broker.replication.interfaces import TransactionMarker, TransactionVerification
lazy from broker.replication.state.partition_machine import PartitionMachine


class PendingTransactionChecks:
    """Owns a leader's checks that wait for the response of a transaction coordinator.

    A marker that the leader appends meanwhile invalidates the checks of its producer. A request
    starts a check with `Partition.begin_admission`.
    """

    __slots__ = ("_machine", "_pending")

    def __init__(self, machine: PartitionMachine) -> None:
        self._machine = machine
        self._pending: set[TransactionVerification] = set()

    def begin(self, producer_id: int, producer_epoch: int) -> TransactionVerification:
        admission = TransactionVerification(producer_id, producer_epoch, self._machine.leader_epoch)
        self._pending.add(admission)
        return admission

    def invalidate_checks_ended_by(self, marker: TransactionMarker) -> None:
        for admission in self._pending:
            if admission.may_be_ended_by(marker):
                admission.is_valid = False

    def is_admitted(self, admission: TransactionVerification) -> bool:
        """Whether the coordinator's confirmation of an open transaction is still valid.

        It is invalid if, since `begin`, a marker has ended the producer's transaction or
        the leadership has changed.
        """
        machine = self._machine
        is_same_leader = machine.is_leader and machine.leader_epoch == admission.leader_epoch
        return admission.is_valid and is_same_leader

    def end(self, admission: TransactionVerification) -> None:
        self._pending.discard(admission)
