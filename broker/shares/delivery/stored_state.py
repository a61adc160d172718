"""Loads a share partition's state from the share coordinator, and stores its changes there.

A *share partition* is one partition as one share group (KIP-932) consumes it. Its leader keeps the
delivery state in memory, in a `ShareDeliveryMachine` (the *machine*). The share coordinator keeps
the durable copy.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol, TypeAlias

from broker.shares.delivery.machine import ShareDeliveryMachine
from broker.shares.state.interfaces import SharePartitionKey, ShareState, ShareStates
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError

logger = logging.getLogger(__name__)

RETRY_MS: Final = 100
_RETRIABLE_ERROR_CODES: Final = frozenset(
    {
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.REPLICA_NOT_AVAILABLE,
    }
)

OnStoredCallback: TypeAlias = Callable[[ProtocolError | None], None]
"""Receives None once a change is stored. After an error, the change may be stored or not."""


class StateListener(Protocol):
    """The methods of the share partition that `ShareStatePersister` calls."""

    async def create_machine(self, state: ShareState) -> ShareDeliveryMachine: ...
    def on_confirmed(self) -> None: ...
    def on_discarded(self) -> None: ...


class ShareStatePersister:
    """Keeps a machine and its stored state in step.

    Reads and writes are numbered *rounds*, and one round is in flight at a time. A write contains
    all changes so far. A round that succeeds also proves that nobody reset the state before it
    began.
    """

    def __init__(
        self, key: SharePartitionKey, leader_epoch: int, states: ShareStates, clock: Clock
    ) -> None:
        self.machine: ShareDeliveryMachine | None = None
        self.confirmed_round = 0
        """The last round that succeeded. 0 until the machine's start offset is stored."""
        self.confirmed_ms = clock.now_ms()
        self._key = key
        self._leader_epoch = leader_epoch
        self._states = states
        self._clock = clock
        self._state_epoch = 0
        self._round = 0
        self._round_requested = asyncio.Event()
        self._in_this_round: list[OnStoredCallback] = []
        self._in_next_round: list[OnStoredCallback] = []

    @property
    def is_settled(self) -> bool:
        """Whether nothing is left to store."""
        return self.machine is None or (
            self.confirmed_round == self._round and not self._round_requested.is_set()
        )

    def request_round(self, on_stored: OnStoredCallback | None = None) -> int:
        """Request another round, and return its number. `on_stored` needs a loaded machine."""
        if on_stored is not None:
            self._in_next_round.append(on_stored)
        self._round_requested.set()
        return self._round + 1

    def fail_waiting(self, error: ProtocolError) -> None:
        """Pass `error` to all callbacks that wait for a change to be stored."""
        waiting = self._in_this_round + self._in_next_round
        self._in_this_round, self._in_next_round = [], []
        for on_stored in waiting:
            on_stored(error)

    async def run(self, user: StateListener) -> ProtocolError:
        """Perform rounds until cancelled.

        After a permanent failure, return the error that clients receive when the share partition
        closes.
        """
        while True:
            self._round_requested.clear()
            self._round += 1
            self._in_this_round, self._in_next_round = self._in_next_round, []
            try:
                await self._load_or_write(user)
            except ProtocolError as error:
                if error.code is ErrorCode.FENCED_STATE_EPOCH:
                    self.machine, self.confirmed_round = None, 0
                    user.on_discarded()
                    self.fail_waiting(_to_client_error(error))
                elif error.code in _RETRIABLE_ERROR_CODES:
                    self.fail_waiting(error)
                    await asyncio.sleep(RETRY_MS / 1000)
                else:
                    return _to_client_error(error)
                continue
            self.confirmed_round, self.confirmed_ms = self._round, self._clock.now_ms()
            callbacks, self._in_this_round = self._in_this_round, []
            try:
                # Notify the share partition before the callbacks, so that waiting fetches are
                # served first.
                user.on_confirmed()
            finally:
                for on_stored in callbacks:
                    on_stored(None)
            await self._round_requested.wait()

    async def _load_or_write(self, user: StateListener) -> None:
        """Perform one round: load the state if there is no machine, and otherwise write the
        changes.
        """
        if self.machine is None:
            state = await self._states.read(self._key, self._leader_epoch)
            self._state_epoch = state.state_epoch
            self.machine = await user.create_machine(state)
            if state.start_offset is not None:
                return
            # Store the start offset that share.auto.offset.reset has just chosen. Otherwise the
            # next leader would choose a later one, and skip records.
        write = self.machine.begin_write()
        await self._states.write(
            self._key, self._state_epoch, self._leader_epoch, write.start_offset, write.batches
        )
        self.machine.on_written(write)


def _to_client_error(error: ProtocolError) -> ProtocolError:
    """Translate an error of the share coordinator into a code that clients expect.

    Java's consumer fails on a code that it does not expect from a partition's leader.
    """
    match error.code:
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION | ErrorCode.KAFKA_STORAGE_ERROR:
            return error
        case ErrorCode.INVALID_REQUEST:
            return ProtocolError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                "the share group has no state for this partition: join the group first",
            )
        case ErrorCode.FENCED_STATE_EPOCH:
            return ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, "the group's offsets were reset or deleted"
            )
        case ErrorCode.FENCED_LEADER_EPOCH:
            return ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the partition has a new leader")
        case _:
            logger.warning("the share coordinator refused a request: %s", error)
            return ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error))
