"""Delays errors that end a membership, until the broker proves that it is the coordinator.

Another broker may have replaced this coordinator before this broker has learned of it. The old
coordinator is then *fenced*: its records cannot be committed. Its state lacks the members that
joined since, and the generations and epochs that other coordinators started. Its errors would make
a healthy member give up its partitions, and fail the member's commits. FENCED_INSTANCE_ID and
UNRELEASED_INSTANCE_ID even stop a client for good.

This module therefore sends such an error only after a dummy record, `LEADERSHIP_PROOF_RECORD`, is
committed. A fenced coordinator cannot commit, so it responds with COORDINATOR_NOT_AVAILABLE, and
the member finds the current coordinator. The current coordinator commits the record and then sends
the same error as Kafka would, even if the member's epoch is higher than the stored one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from broker.coordinators.groups.classic.records import GroupRecord
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from ottla.core.errors import ErrorCode, ProtocolError

MachineRequestHandler = Callable[[GroupStateMachine, RequestTicket, DecisionEffects[Any]], None]

LEADERSHIP_PROOF_RECORD: Final = GroupRecord("", None)
"""A record that changes nothing, since no group with members has an empty id. Its commit proves
that this broker was the coordinator when it decided."""
_MEMBERSHIP_ENDING_ERRORS: Final = frozenset(
    {
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.UNRELEASED_INSTANCE_ID,
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.STALE_MEMBER_EPOCH,
    }
)


def with_leadership_proof(decide: MachineRequestHandler) -> MachineRequestHandler:
    """Wrap the request handler `decide`, so that it appends `LEADERSHIP_PROOF_RECORD` to fatal
    errors.

    These are the errors that end a membership. The runtime sends the error only after the records
    in `turn` are committed.
    """

    def run(machine: GroupStateMachine, ticket: RequestTicket, turn: DecisionEffects[Any]) -> None:
        try:
            decide(machine, ticket, turn)
        except ProtocolError as error:
            if error.code in _MEMBERSHIP_ENDING_ERRORS:
                turn.append(LEADERSHIP_PROOF_RECORD)
            raise

    return run
