"""Broken replacements for functions of share partitions and the share coordinator."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

from broker.coordinators.runtime.shard import CoordinatorShard
from broker.shares.delivery import machine
from broker.shares.delivery.dead_letters import destination
from broker.shares.delivery.dead_letters.writer import DeadLetterWriter
from broker.shares.delivery.machine import DeadLetterRange, ShareDeliveryMachine
from broker.shares.delivery.partition import SharePartition
from broker.shares.delivery.poll import PendingFetch
from broker.shares.delivery.runs import FINISHED_STATES, SameStateOffsetRange
from broker.shares.delivery.sessions import ShareSessions
from broker.shares.delivery.stored_state import OnStoredCallback, ShareStatePersister
from broker.shares.state import transitions
from broker.shares.state.interfaces import DeliveryState, ShareState
from broker.shares.state.machine import ShareCoordinatorMachine
from broker.shares.state.operations import Operation
from ottla.core.errors import ProtocolError
from storage.process.slicing import Steps, detach, pause
from tests.simulation.planted_patches import Patch


def _around(target: Any, name: str, broken: Any) -> list[Patch]:
    """`broken` receives the real function, and then its arguments."""
    real = getattr(target, name)
    return [(target, name, lambda *arguments: broken(real, *arguments))]


# ---- pauses


def pause_before_the_append() -> list[Patch]:
    return _around(
        ShareCoordinatorMachine, "encode", lambda real, *given: (pause(), real(*given))[1]
    )


def steps_overlap() -> list[Patch]:
    """Other steps of the shard run between a decision and its append. No guard sees this pause."""

    def apply_turn(real: Any, *given: Any) -> Steps[None]:
        yield from [None] * 20
        yield from real(*given)

    def queue(shard: CoordinatorShard[Any], step: Any) -> None:
        def run() -> None:
            try:
                step()
            except ProtocolError as error:
                shard.discard(error)
            shard._on_progress(shard)

        detach(run)

    return [
        *_around(CoordinatorShard, "_apply_turn", apply_turn),
        (CoordinatorShard, "_queue", queue),
    ]


# ---- locks


def locked_records_delivered() -> list[Patch]:
    return _around(machine, "_is_available", lambda real, run: real(run) or run.owner is not None)


def renewal_ignored() -> list[Patch]:
    return _around(ShareDeliveryMachine, "acknowledge", lambda real, *given: real(*given[:-1], 0))


def owner_not_checked() -> list[Patch]:
    return [(ShareDeliveryMachine, "_check_locked", lambda *_: None)]


def locks_never_expire() -> list[Patch]:
    return [(SharePartition, "_schedule_lock_expiry", lambda *_: None)]


def locks_unlimited() -> list[Patch]:
    return [(ShareDeliveryMachine, "_capacity", lambda *_: 1_000)]


# ---- deliveries and their counts


def start_passes_locked_records() -> list[Patch]:
    def first_unfinished(self: ShareDeliveryMachine) -> int:
        ends = [run.last_offset + 1 for run in self.runs if run.state in FINISHED_STATES]
        return max(ends, default=self.runs.start_offset)

    return [(ShareDeliveryMachine, "_first_unfinished", first_unfinished)]


def limit_changed(by: int) -> list[Patch]:
    def release(
        real: Any, self: ShareDeliveryMachine, run: SameStateOffsetRange, rules: Any
    ) -> None:
        real(self, run, replace(rules, delivery_count_limit=rules.delivery_count_limit + by))

    return _around(ShareDeliveryMachine, "_release", release)


def delivered_before_start_is_stored() -> list[Patch]:
    async def create_machine(real: Any, self: SharePartition, state: ShareState) -> Any:
        loaded = self.stored.machine = await real(self, state)
        self.stored.confirmed_round = self.stored.request_round()
        self.wake()
        return loaded

    return _around(SharePartition, "create_machine", create_machine)


def not_loaded(lost: DeliveryState) -> list[Patch]:
    def create_machine(real: Any, self: SharePartition, state: ShareState) -> Any:
        kept = tuple(batch for batch in state.batches if batch.delivery_state is not lost)
        return real(self, replace(state, batches=kept))

    return _around(SharePartition, "create_machine", create_machine)


# ---- the stored state


def confirmed_before_the_write() -> list[Patch]:
    def request_round(
        real: Any, self: ShareStatePersister, on_stored: OnStoredCallback | None = None
    ) -> Any:
        if on_stored is not None:
            on_stored(None)
        return real(self)

    return _around(ShareStatePersister, "request_round", request_round)


def failed_write_confirmed() -> list[Patch]:
    return _around(ShareStatePersister, "fail_waiting", lambda real, self, error: real(self, None))


def confirmed_before_the_commit() -> list[Patch]:
    def answer(real: Any, self: CoordinatorShard[Any], responses: Any, seen_offset: int) -> None:
        real(self, responses, 0)

    return _around(CoordinatorShard, "_respond", answer)


def last_write_wins() -> list[Patch]:
    def merge(real: Any, state: ShareState, start_offset: int | None, written: Any) -> Any:
        return real(replace(state, start_offset=start_offset), start_offset, written)

    return _around(transitions, "merge", merge)


def pruned_without_snapshots() -> list[Patch]:
    return [(ShareCoordinatorMachine, "rewrite", lambda self, keys, turn: keys.clear())]


# ---- fences


def old_leader_reads() -> list[Patch]:
    return [(transitions, "check_leader", lambda *_: None)]


def old_leader_writes() -> list[Patch]:
    def write(real: Any, state: ShareState | None, operation: Operation) -> Any:
        if state is not None and state.leader_epoch is not None:
            operation = operation._replace(leader_epoch=state.leader_epoch)
        return real(state, operation)

    return _around(transitions, "_write", write)


def old_state_epoch_writes() -> list[Patch]:
    def write(real: Any, state: ShareState | None, operation: Operation) -> Any:
        return real(state, operation._replace(state_epoch=state.state_epoch if state else 0))

    return _around(transitions, "_write", write)


def unread_state_written() -> list[Patch]:
    def write(real: Any, state: ShareState | None, operation: Operation) -> Any:
        if state is not None and state.leader_epoch is None:
            state = replace(state, leader_epoch=operation.leader_epoch)
        return real(state, operation)

    return _around(transitions, "_write", write)


def initialized_again(*, is_late: bool) -> list[Patch]:
    """By a request with a lower state epoch if `is_late`, else by one with the same."""

    def initialize(real: Any, state: ShareState | None, operation: Operation) -> Any:
        is_lower = state is not None and operation.state_epoch < state.state_epoch
        return real(None if is_lower == is_late else state, operation)

    return _around(transitions, "_initialize", initialize)


def cached_state_trusted() -> list[Patch]:
    return [(PendingFetch, "_is_confirmed", lambda *_: True)]


def session_epoch_ignored() -> list[Patch]:
    def advance(
        real: Any,
        self: ShareSessions,
        member: Any,
        connection_id: str,
        session_epoch: int,
        *rest: Any,
    ) -> Any:
        if member in self._sessions:
            self._sessions[member].next_session_epoch = session_epoch
        return real(self, member, connection_id, session_epoch, *rest)

    return _around(ShareSessions, "advance", advance)


# ---- dead letters


def dead_letter_not_awaited() -> list[Patch]:
    async def write(real: Any, *arguments: Any) -> None:
        await asyncio.wait([asyncio.create_task(real(*arguments))], timeout=0.05)

    return _around(DeadLetterWriter, "write", write)


def senders_clock_counts() -> list[Patch]:
    return [(destination, "shift_timestamps", lambda *_: None)]


def dead_letter_before_the_state() -> list[Patch]:
    def dead_letters(self: ShareDeliveryMachine) -> list[DeadLetterRange]:
        return [
            DeadLetterRange(run.first_offset, run.last_offset, run.delivery_count, run.cause)
            for run in self.runs
            if run.cause is not None
        ]

    return [(ShareDeliveryMachine, "dead_letters", dead_letters)]
