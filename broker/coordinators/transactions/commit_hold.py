"""Briefly delays COMMIT markers, so that a backup contains each transaction wholly or not at all.

A *restore point* is a backup of all partitions at one moment. If it were taken while a commit's
markers are being written, only some of the partitions would have the marker. The backup therefore
starts a *hold* on the coordinators: a short period in which they write no markers for new commits.
A commit is *decided* once its PREPARE_COMMIT record is appended. The caller identifies each hold
with a unique *token*.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.transactions.machine import TransactionStateMachine
from broker.coordinators.transactions.records import StoredTransaction
from broker.coordinators.transactions.requests import PreparedTransaction
from broker.coordinators.transactions.states import TransactionState
from ottla.core.errors import ErrorCode, ProtocolError

EARLIER_COMMITS_WAIT_MS_MAX: Final = 1_000
"""How long a hold waits for the commits that were decided before it."""
PAUSE_MS_MAX: Final = 2_000
"""The time from the call of `hold` until the hold expires."""
POLL_MS: Final = 2
USED_PAUSE_TOKENS_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class _ActivePause:
    token: Hashable
    draining: dict[str, tuple[int, StoredTransaction]]
    """The earlier commits that are not complete: transactional id → (partition, transaction)."""
    expiry_timer: asyncio.TimerHandle


class CommitMarkerPause:
    """Divides the commits of this broker into those before a hold and those after it.

    `hold` first waits until every commit that is already decided has all its markers. Such a commit
    may have been acknowledged, and this coordinator or an earlier one may have written some of its
    markers. No later commit gets a marker until the hold ends. ABORT markers are not held, because
    a restore aborts every transaction without a marker anyway.

    The caller needs no clock to learn whether the hold lasted: `release` fails if the hold has
    already expired or was replaced. However, this broker may have lost the leadership of a
    partition of __transaction_state without knowing it. After the release, the caller must
    therefore compare the leader epochs with metadata that is proven to be current.

    `complete_soon` is called when a hold ends. It makes the coordinator write the delayed markers.
    """

    def __init__(
        self,
        runtime: CoordinatorRuntime[TransactionStateMachine],
        complete_soon: Callable[[], None],
    ) -> None:
        self._runtime = runtime
        self._complete_soon = complete_soon
        self._hold: _ActivePause | None = None
        self._stuck_commits: dict[str, tuple[int, StoredTransaction]] = {}
        """The commits that were still incomplete when an earlier hold stopped waiting for them."""
        self._used_tokens: deque[Hashable] = deque(maxlen=USED_PAUSE_TOKENS_MAX)
        """The tokens of recent holds. A repeated or late call must not begin a second hold that is
        mistaken for the first.
        """

    def is_held(self, prepared: PreparedTransaction) -> bool:
        """Whether the markers of the transaction must wait."""
        hold = self._hold
        if hold is None or prepared.transaction.state is not TransactionState.PREPARE_COMMIT:
            return False
        earlier = hold.draining.get(prepared.transactional_id)
        return earlier is None or earlier[1] is not prepared.transaction

    async def hold(self, token: Hashable) -> dict[int, int]:
        """Begin a hold in place of any other. Returns the leader epoch of each held partition.

        Each call needs a new token. Raises COORDINATOR_LOAD_IN_PROGRESS or
        COORDINATOR_NOT_AVAILABLE, and then holds nothing. The call fails at once while a partition
        is loading, or while a commit that made an earlier hold fail is still incomplete. Other
        transactions are then not delayed by a hold that cannot succeed.
        """
        if token in self._used_tokens:
            raise _unavailable_error("the token of the hold was used before")
        self._used_tokens.append(token)
        machines = self._machines()
        self._stuck_commits = _unfinished_commits(self._stuck_commits, machines)
        if self._stuck_commits:
            raise _incomplete_commit_error(self._stuck_commits)
        self._end_pause()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + EARLIER_COMMITS_WAIT_MS_MAX / 1000
        decided = {
            name: (index, stored)
            for index, machine in machines.items()
            for name, stored in machine.decided_commits()
        }
        hold = self._hold = _ActivePause(
            token, decided, loop.call_later(PAUSE_MS_MAX / 1000, self._end_pause)
        )
        try:
            unfinished = decided
            while unfinished:
                if loop.time() >= deadline:
                    self._stuck_commits = unfinished
                    raise _incomplete_commit_error(unfinished)
                await asyncio.sleep(POLL_MS / 1000)
                if self._hold is not hold or self._machines() != machines:
                    raise _unavailable_error("the hold has ended, or a coordinator has moved")
                unfinished = _unfinished_commits(unfinished, machines)
        except BaseException:
            if self._hold is hold:
                self._end_pause()
            raise
        # `decided` is also `hold.draining`. Emptying it shows `release` that the wait has
        # succeeded.
        decided.clear()
        return self._leader_epochs()

    def release(self, token: Hashable) -> dict[int, int]:
        """End the hold. Returns the leader epoch of each partition that this broker leads now.

        Raises COORDINATOR_NOT_AVAILABLE if the hold has expired, was replaced, or was still waiting
        for earlier commits.
        """
        hold = self._hold
        if hold is None or hold.token != token:
            if token not in self._used_tokens:
                self._used_tokens.append(token)
            raise _unavailable_error("the hold of commits has lapsed, or another has replaced it")
        self._end_pause()
        if hold.draining:
            raise _incomplete_commit_error(hold.draining)
        return self._leader_epochs()

    def _end_pause(self) -> None:
        if self._hold is not None:
            self._hold.expiry_timer.cancel()
            self._hold = None
            self._complete_soon()

    def _machines(self) -> dict[int, TransactionStateMachine]:
        machines = {}
        for index in self._runtime.indexes:
            machine = self._runtime.active_state_machine(index)
            if machine is None:
                raise ProtocolError(
                    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
                    f"{self._runtime.topic}-{index} is loading",
                )
            machines[index] = machine
        return machines

    def _leader_epochs(self) -> dict[int, int]:
        return {index: self._runtime.leader_epoch(index) or 0 for index in self._runtime.indexes}


def _unfinished_commits(
    commits: dict[str, tuple[int, StoredTransaction]], machines: dict[int, TransactionStateMachine]
) -> dict[str, tuple[int, StoredTransaction]]:
    """Return the commits that are not complete yet.

    Transactions are compared by identity, because without KIP-890 a producer's next transaction may
    be equal.
    """
    return {
        name: (index, stored)
        for name, (index, stored) in commits.items()
        if index in machines and machines[index].transactions.get(name) is stored
    }


def _incomplete_commit_error(commits: dict[str, tuple[int, StoredTransaction]]) -> ProtocolError:
    return _unavailable_error(f"the commit of transactional id {next(iter(commits))} lacks markers")


def _unavailable_error(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
