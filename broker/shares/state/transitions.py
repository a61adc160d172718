"""Applies an operation to the stored state of one share partition, and fences stale writers.

A *share partition* is one partition as one share group (KIP-932) consumes it. Its *state epoch*
rises when the state is reset. The state also stores the *leader epoch* of the last partition leader
that read it. A write must match both. The module does no I/O.
"""

from __future__ import annotations

from dataclasses import replace
from typing import assert_never

from broker.shares.state.interfaces import ShareState
from broker.shares.state.merging import merge
from broker.shares.state.operations import STATE_BATCHES_MAX, Operation, OperationKind
from ottla.core.errors import ErrorCode, ProtocolError


def apply(state: ShareState | None, operation: Operation) -> ShareState | None:
    """Return the state after an operation. Raises the errors that `ShareStates` describes."""
    if (fault := operation.fault()) is not None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)
    match operation.kind:
        case OperationKind.WRITE:
            return _write(state, operation)
        case OperationKind.READ:
            return _read(state, operation.leader_epoch)
        case OperationKind.INITIALIZE:
            return _initialize(state, operation)
        case OperationKind.READ_SUMMARY:
            return state
        case OperationKind.DELETE:
            return None
        case _:
            assert_never(operation.kind)


def _initialize(state: ShareState | None, operation: Operation) -> ShareState:
    if state is None or state.state_epoch < operation.state_epoch:
        return ShareState(operation.state_epoch, operation.start_offset)
    if state.state_epoch > operation.state_epoch:
        raise ProtocolError(
            ErrorCode.FENCED_STATE_EPOCH,
            f"the state epoch is {state.state_epoch}, not {operation.state_epoch}",
        )
    return state  # a retry must not undo the writes that followed the first attempt


def _read(state: ShareState | None, leader_epoch: int) -> ShareState:
    if state is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "the share partition is not initialized")
    check_leader(state, leader_epoch)
    return replace(state, leader_epoch=leader_epoch)


def _write(state: ShareState | None, operation: Operation) -> ShareState:
    if state is None:
        raise ProtocolError(ErrorCode.FENCED_STATE_EPOCH, "the share partition is deleted")
    check_leader(state, operation.leader_epoch)
    # A group that is deleted and created again repeats its state epochs. The leader epoch shows
    # whether the writer has read this state, or that of the former group.
    if state.state_epoch != operation.state_epoch or state.leader_epoch != operation.leader_epoch:
        raise ProtocolError(
            ErrorCode.FENCED_STATE_EPOCH, "the share partition was reset after its leader read it"
        )
    merged = merge(state, operation.start_offset, operation.batches)
    if len(merged.batches) > STATE_BATCHES_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"a share partition has at most {STATE_BATCHES_MAX} batches"
        )
    return merged


def check_leader(state: ShareState, leader_epoch: int) -> None:
    """Raise FENCED_LEADER_EPOCH if a later leader has read the state."""
    if state.leader_epoch is not None and leader_epoch < state.leader_epoch:
        raise ProtocolError(
            ErrorCode.FENCED_LEADER_EPOCH,
            f"the leader epoch is {state.leader_epoch}, not {leader_epoch}",
        )
