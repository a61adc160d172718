"""The interface of the transaction coordinator, which request handlers and other brokers call.

A *decision* is a function that handles one request on the `TransactionStateMachine` of a partition.
Its *ticket* identifies the request, and its *turn* collects records and responses.

A transaction is *decided* once its PREPARE_COMMIT or PREPARE_ABORT record is appended. This module
then *claims* it, so that only one task works on it. The task runs the *completion*: it writes the
markers, and then the COMPLETE_* record. The *backlog* is the set of running completions. A *hold*
delays commit markers while a backup is taken (commit_hold.py).

`ProducerIdBlock` hands out producer ids from blocks that the controller allocates.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from broker.coordinators.runtime.internal_topic import TOPIC as OFFSETS_TOPIC
from broker.coordinators.runtime.internal_topic import InternalTopic, TopicCreator
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.runtime.replicated_partition import ReplicatedPartition
from broker.coordinators.runtime.responses import failed_future
from broker.coordinators.runtime.router import ShardRouter
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.runtime.shard import ShardLimits
from broker.coordinators.runtime.topic_settings import MetadataSource
from broker.coordinators.transactions.backlog import CompletionBacklog
from broker.coordinators.transactions.commit_hold import CommitMarkerPause
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.interfaces import MarkerChannel, TopicPartition
from broker.coordinators.transactions.machine import TransactionStateMachine
from broker.coordinators.transactions.marker_sender import MarkerSender, StoreMissedMarkers
from broker.coordinators.transactions.records import (
    TRANSACTION_VERSION_0,
    TRANSACTION_VERSION_2,
    TRANSACTIONAL_ID_BYTES_MAX,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import (
    AddPartitionsRequest,
    EndTransactionRequest,
    InitProducerRequest,
    NeedsProducerId,
    PreparedTransaction,
    ProducerIdentity,
    TransactionListing,
)
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.states import TransactionState
from broker.coordinators.transactions.waiting_requests import ConcurrentTxnRequestQueue
from broker.replication.interfaces import LeadershipChange
from controller.metadata.state import TRANSACTIONS_TOPIC, PartitionMetadata
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.memory import budget

logger = logging.getLogger(__name__)

TOPIC: Final = TRANSACTIONS_TOPIC
COMPLETION_RETRY_SECONDS: Final = 0.1
"""The pause after a completion that was refused or not committed."""
UNEXPECTED_ERROR_RETRY_SECONDS: Final = 5.0

_Decide = Callable[[TransactionStateMachine, RequestTicket, DecisionEffects[Any]], None]


class Replicas(Protocol):
    """The part of broker.replication.manager.ReplicaManager that transactions need."""

    def partition(self, topic: str, index: int) -> ReplicatedPartition: ...

    def add_leadership_listener(self, listener: Callable[[LeadershipChange], None]) -> None: ...


class TransactionCoordinator:
    """Coordinates the transactional ids whose partitions this broker leads.

    It routes each request to the partition of __transaction_state that its transactional id hashes
    to (SAFETY.md, rule 16). It also limits the requests of clients, gets producer ids, and starts
    writing the markers of transactions whose end is decided.

    `take_producer_id` returns an unused producer id. If it fails, clients get
    COORDINATOR_NOT_AVAILABLE.

    `note_missed` lets the controller store the markers for deleted topics that may still be
    restored.
    """

    def __init__(
        self,
        replicas: Replicas,
        metadata: MetadataSource,
        controller: TopicCreator,
        take_producer_id: Callable[[], Awaitable[int]],
        channel: MarkerChannel,
        settings: TransactionSettings,
        clock: Clock,
        *,
        node_id: int | None = None,
        note_missed: StoreMissedMarkers | None = None,
    ) -> None:
        self._settings = settings
        self._metadata = metadata
        self._take_producer_id = take_producer_id
        self.topic = InternalTopic(
            TOPIC,
            settings.topic_num_partitions,
            settings.topic_replication_factor,
            metadata,
            controller,
            replication_setting="transaction.state.log.replication.factor",
            min_isr=settings.topic_min_isr,
            settings=settings.explicit_topic_settings,
        )
        self.runtime: CoordinatorRuntime[TransactionStateMachine] = CoordinatorRuntime(
            TOPIC,
            lambda index: TransactionStateMachine(settings),
            lambda index: replicas.partition(TOPIC, index),
            clock,
            ShardLimits(settings.commit_timeout_ms, settings.record_bytes_max),
            is_compacted=True,
            after_step=self._queue_if_decided,
        )
        self._router = ShardRouter(self.topic, self.runtime, node_id)
        self._sender = MarkerSender(channel, metadata, note_missed)
        self.on_offsets_sent: Callable[[str], None] = lambda transactional_id: None
        """Called when a group's coordinator asks about the offsets of a transaction."""
        # Tracks each producer's newest connection, to detect late requests from an older one.
        self.connections = NewestProducerConnections()
        self.offset_connections = NewestProducerConnections()
        """The connections of TxnOffsetCommit requests. A producer may have a separate connection to
        the group's coordinator, even if that is the same broker.
        """
        self._has_decided = asyncio.Event()
        self._partitions_to_complete: set[int] = set()
        """Partitions with unclaimed transactions. `_has_decided` is set while there are any."""
        self.commit_hold = CommitMarkerPause(self.runtime, self._requeue_all_partitions)
        # Requests that begin a transaction while the previous one is still being completed.
        self._waiting = ConcurrentTxnRequestQueue()
        self._backlog = CompletionBacklog()
        """The completions that are under way, as (partition, leader epoch, transactional id)."""
        replicas.add_leadership_listener(self._on_leadership)

    async def run(self) -> None:
        """Load partitions, apply time-outs and write markers until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.runtime.run())
            tasks.create_task(self._start_all_completions())

    def partition_of(self, transactional_id: str) -> PartitionMetadata | None:
        """Return the partition that owns the id, or None while __transaction_state is missing."""
        return self._router.partition_of(transactional_id)

    # ---- producers

    async def init_producer_id(
        self, transactional_id: str, timeout_ms: int, expected: ProducerIdentity | None
    ) -> ProducerIdentity:
        """Give a producer its id and epoch.

        Raises INVALID_TRANSACTION_TIMEOUT, INVALID_REQUEST, CONCURRENT_TRANSACTIONS,
        PRODUCER_FENCED, or one of the coordinator's own codes.
        """
        if not transactional_id:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "the transactional id is empty")
        if not 0 < timeout_ms <= self._settings.timeout_ms_max:
            raise ProtocolError(
                ErrorCode.INVALID_TRANSACTION_TIMEOUT,
                f"transaction.timeout.ms must be between 1 and {self._settings.timeout_ms_max}, "
                f"the broker's transaction.max.timeout.ms; it is {timeout_ms}",
            )
        # Only unknown ids wait. A known id has one transaction at a time, so known ids cannot grow
        # the backlog without limit.
        must_wait = self._backlog.is_behind and self._stored_transaction(transactional_id) is None
        if must_wait and not await self._backlog.wait():
            raise ProtocolError(
                ErrorCode.CONCURRENT_TRANSACTIONS,
                "the coordinator is still writing the markers of earlier transactions; retry",
            )

        def decide(fresh: int | None) -> _Decide:
            stale_id_end = self._metadata.state.stale_producer_id_end
            request = InitProducerRequest(
                transactional_id, timeout_ms, expected, fresh, stale_id_end
            )

            def init(
                machine: TransactionStateMachine, ticket: RequestTicket, turn: DecisionEffects[Any]
            ) -> None:
                if transactional_id not in machine.transactions:
                    # This raises a retriable error if the broker is short of memory.
                    budget.check_may_add_state("transactional ids")
                machine.init(request, ticket, turn)

            return init

        return await self._retry_with_new_producer_id(transactional_id, decide)

    def add_partitions(
        self,
        transactional_id: str,
        identity: ProducerIdentity,
        partitions: Sequence[TopicPartition],
        *,
        client_version: int = TRANSACTION_VERSION_0,
        verify_only: bool = False,
    ) -> asyncio.Future[list[ErrorCode]]:
        """Add or verify partitions. The result has a code for each; see `decide_add_partitions`.

        If the previous transaction is being completed, the request waits for that. While the
        backlog is too large, the response to the request that begins a transaction is delayed. The
        request itself is still handled without that delay, because the producer's EndTxn must not
        overtake it.
        """
        request = AddPartitionsRequest(
            transactional_id, identity, tuple(partitions), client_version, verify_only
        )
        submit = partial(
            self._submit, transactional_id, lambda m, ticket, turn: m.add(request, ticket, turn)
        )
        stored = None if verify_only else self._stored_transaction(transactional_id)
        if stored is None or stored.state is TransactionState.ONGOING:
            return submit()
        previous_is_completing = stored.state.is_prepared
        added = self._waiting.add(transactional_id, submit) if previous_is_completing else submit()
        if not self._backlog.is_behind:
            return added
        # Delay by at most a tenth of the transaction's time-out. The time-out is already running,
        # and its expiry would fence the producer.
        return asyncio.ensure_future(self._delay_for_backlog(added, stored.timeout_ms // 10))

    async def _delay_for_backlog(
        self, added: Awaitable[list[ErrorCode]], delay_ms_max: int
    ) -> list[ErrorCode]:
        codes = await added
        await self._backlog.wait(delay_ms_max)
        return codes

    def _stored_transaction(self, transactional_id: str) -> StoredTransaction | None:
        partition = self.partition_of(transactional_id)
        machine = None if partition is None else self.runtime.active_state_machine(partition.index)
        return None if machine is None else machine.transactions.get(transactional_id)

    def admit(
        self,
        transactional_id: str,
        producer_id: int,
        producer_epoch: int,
        partitions: Sequence[TopicPartition],
        *,
        verify_only: bool,
    ) -> asyncio.Future[list[ErrorCode]]:
        """Verify or add partitions for a partition's leader (KIP-890).

        See `PartitionVerificationChannel.admit`.
        """
        if any(topic == OFFSETS_TOPIC for topic, _ in partitions):
            self.on_offsets_sent(transactional_id)
        return self.add_partitions(
            transactional_id,
            ProducerIdentity(producer_id, producer_epoch),
            partitions,
            client_version=TRANSACTION_VERSION_2,
            verify_only=verify_only,
        )

    async def end(
        self,
        transactional_id: str,
        identity: ProducerIdentity,
        *,
        is_commit: bool,
        client_version: int,
    ) -> ProducerIdentity:
        """End a transaction. Returns the producer's next identity. See `decide_end` for errors."""

        def decide(fresh: int | None) -> _Decide:
            request = EndTransactionRequest(
                transactional_id, identity, is_commit, client_version, fresh
            )
            return lambda m, ticket, turn: m.end(request, ticket, turn)

        return await self._retry_with_new_producer_id(transactional_id, decide)

    async def _retry_with_new_producer_id(
        self, transactional_id: str, decide: Callable[[int | None], _Decide]
    ) -> ProducerIdentity:
        """Run a decision. If it needs a new producer id, run it again with one.

        `decide(id)` builds the decision for an unused producer id, or for None.
        """
        result = await self._submit(transactional_id, decide(None))
        if isinstance(result, NeedsProducerId):
            try:
                async with asyncio.timeout(self._settings.commit_timeout_ms / 1000):
                    fresh = await self._take_producer_id()
            except (ProtocolError, TimeoutError) as error:
                raise ProtocolError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE, f"no producer id is available: {error}"
                ) from error
            result = await self._submit(transactional_id, decide(fresh))
        identity: ProducerIdentity = result
        return identity

    # ---- tools

    def describe(self, transactional_id: str) -> asyncio.Future[StoredTransaction]:
        """Returns the state of an id. Raises TRANSACTIONAL_ID_NOT_FOUND."""
        return self._submit(
            transactional_id, lambda m, ticket, turn: m.describe(transactional_id, ticket, turn)
        )

    async def list_transactions(self) -> list[TransactionListing]:
        """Return all transactions of the partitions that this broker leads.

        Raises COORDINATOR_LOAD_IN_PROGRESS while a partition is loading.
        """
        listings: list[TransactionListing] = []
        indexes = self.runtime.indexes
        futures = [
            self.runtime.submit(i, TransactionStateMachine.list_transactions) for i in indexes
        ]
        for result in await asyncio.gather(*futures, return_exceptions=True):
            if isinstance(result, list):
                listings += result
            elif not (
                isinstance(result, ProtocolError) and result.code is ErrorCode.NOT_COORDINATOR
            ):
                raise result
        return listings

    # ---- routing

    def _submit(self, transactional_id: str, decide: _Decide) -> asyncio.Future[Any]:
        if not transactional_id or len(transactional_id.encode()) > TRANSACTIONAL_ID_BYTES_MAX:
            return failed_future(
                ErrorCode.INVALID_REQUEST, "a transactional id has 1 to 32767 bytes of UTF-8"
            )
        return self._router.submit(transactional_id, decide)

    def _on_leadership(self, change: LeadershipChange) -> None:
        if change.topic == TOPIC:
            self.runtime.on_leadership(change.index, change.leader_epoch, change.is_leader)

    # ---- completion

    def _queue_if_decided(self, index: int, machine: TransactionStateMachine) -> None:
        """Queue the partition for completions if it has unclaimed transactions.

        The runtime calls this after each decision. It therefore finds every decided transaction,
        whether the cause was EndTxn, the fencing of a producer, a time-out, or loading the log.
        """
        if machine.has_unclaimed_prepared:
            self._partitions_to_complete.add(index)
            self._has_decided.set()

    def _requeue_partition(self, index: int, transactional_id: str | None = None) -> None:
        """Let the partition's decided transactions be claimed again: all, or only this id's."""
        if (machine := self.runtime.active_state_machine(index)) is not None:
            machine.unclaim(transactional_id)
            self._queue_if_decided(index, machine)

    def _requeue_all_partitions(self) -> None:
        for index in self.runtime.indexes:
            self._requeue_partition(index)

    async def _start_all_completions(self) -> None:
        """Start the completion of every transaction whose end is decided."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                await self._has_decided.wait()
                self._has_decided.clear()
                while self._partitions_to_complete:
                    tasks.create_task(
                        self._start_partition_completions(self._partitions_to_complete.pop(), tasks)
                    )

    async def _start_partition_completions(self, index: int, tasks: asyncio.TaskGroup) -> None:
        """Claim the decided transactions of a partition, and start their completions.

        The claim is submitted right after the decision, so both wait for the same round of
        replication. A transaction is skipped if a hold delays it, or if another completion for its
        id is still running. It is claimed again when that hold or completion has ended.
        """
        leader_epoch = self.runtime.leader_epoch(index) or 0
        try:
            decided: list[PreparedTransaction] = await self.runtime.submit(
                index, TransactionStateMachine.claim
            )
        except ProtocolError:  # not committed in time, or the partition is loaded again
            await asyncio.sleep(COMPLETION_RETRY_SECONDS)
            self._requeue_partition(index)
            return
        for prepared in decided:
            key = (index, leader_epoch, prepared.transactional_id)
            if self.commit_hold.is_held(prepared) or not await self._backlog.add(key):
                continue
            machine = self.runtime.active_state_machine(index)
            if machine is not None and machine.is_prepared(prepared):
                tasks.create_task(self._complete(key, prepared))
            else:
                self._backlog.remove(key)

    async def _complete(self, key: tuple[int, int, str], prepared: PreparedTransaction) -> None:
        """Try once to complete a transaction. If it stays prepared, it is claimed again."""
        index, _, transactional_id = key
        try:
            await self._write_markers_and_record(key, prepared)
        except ProtocolError as error:
            if error.code is not ErrorCode.NOT_COORDINATOR:
                logger.info("transactional id %s: %s", transactional_id, error)
            self._waiting.release(transactional_id)
            self._backlog.note_stalled(key)
            await asyncio.sleep(COMPLETION_RETRY_SECONDS)
        except Exception:
            logger.exception("transactional id %s: not completed", transactional_id)
            await asyncio.sleep(UNEXPECTED_ERROR_RETRY_SECONDS)
        finally:
            self._backlog.remove(key)
            self._requeue_partition(index, transactional_id)

    async def _write_markers_and_record(
        self, key: tuple[int, int, str], prepared: PreparedTransaction
    ) -> None:
        index, leader_epoch, transactional_id = key

        def is_current() -> bool:
            return self.runtime.leader_epoch(index) == leader_epoch

        is_written = await self._sender.write_all(
            prepared, leader_epoch, is_current, lambda: self._backlog.note_stalled(key)
        )
        if not (is_written and is_current()):
            raise ProtocolError(ErrorCode.NOT_COORDINATOR, "a later coordinator completes it")
        completed = self.runtime.submit(
            index, lambda m, ticket, turn: m.completed(prepared, ticket, turn)
        )
        # Release the requests of the producer's next transaction before waiting. Their record
        # follows the COMPLETE_* record in the same log, so one round of replication commits both.
        self._waiting.release(transactional_id)
        await completed


PRODUCER_IDS_PREFETCH_THRESHOLD: Final = 100
"""A broker replaces its block in advance once fewer producer ids than this are left."""


class ProducerIdBlock:
    """The unused rest of this broker's block of producer ids.

    No producer id is used twice. A block is committed in the metadata before its first id is used.
    The ids that a broker has not used when it stops are lost for ever. The rest of a block is also
    discarded if `is_outdated` returns True. Allocating the next block must make `is_outdated`
    return False again. A block that begins below `stale_id_end()` is discarded too, because a
    transactional producer could not keep such an id (producer.py).
    """

    __slots__ = (
        "_end",
        "_lock",
        "_needs_new_range",
        "_next",
        "_prefetch_wanted",
        "_stale_id_end",
        "before_block",
    )

    def __init__(
        self,
        is_outdated: Callable[[], bool] = lambda: False,
        stale_id_end: Callable[[], int] = lambda: 0,
    ) -> None:
        self._needs_new_range = is_outdated
        self._stale_id_end = stale_id_end
        self.before_block: Callable[[], Awaitable[None]] | None = None
        """A function that runs before each new block, and may refuse it with a ProtocolError."""
        self._next = 0
        self._end = 0  # exclusive
        self._lock = asyncio.Lock()
        self._prefetch_wanted = asyncio.Event()

    def _is_outdated(self) -> bool:
        return self._needs_new_range() or self._next < self._stale_id_end()

    @property
    def _needs_new_block(self) -> bool:
        return self._end - self._next < PRODUCER_IDS_PREFETCH_THRESHOLD or self._is_outdated()

    @property
    def has_unused_id(self) -> bool:
        """Whether `maybe_take` would return an id."""
        return self._next < self._end and not self._is_outdated()

    def maybe_take(self) -> int | None:
        """Return an id from the current block, or None if the block is used up."""
        if self._is_outdated():
            self._next = self._end
        if self._next >= self._end:
            return None
        producer_id = self._next
        self._next += 1
        self.wake()
        return producer_id

    async def take(self, allocate: Callable[[], Awaitable[tuple[int, int]]]) -> int:
        """Return an unused id.

        If the current block is used up, `allocate` returns a new block as (first, count). Its
        errors are passed on.
        """
        if (producer_id := self.maybe_take()) is not None:
            return (
                producer_id  # `prefetch_blocks` may hold the lock while it waits for a controller
            )
        async with self._lock:
            while (producer_id := self.maybe_take()) is None:
                await self._replace_block(allocate)
            return producer_id

    def wake(self) -> None:
        """Make `prefetch_blocks` check whether it should allocate a block."""
        if self._needs_new_block:
            self._prefetch_wanted.set()

    async def prefetch_blocks(
        self, allocate: Callable[[], Awaitable[tuple[int, int]]], is_wanted: Callable[[], bool]
    ) -> None:
        """Allocate blocks in advance, so that new producers can start without a controller.

        Runs until cancelled. Call `wake` whenever the result of `is_wanted` or `is_outdated` may
        have changed.
        """
        while True:
            self._prefetch_wanted.clear()
            backoff = Backoff(first_ms=200, max_ms=5_000)
            while self._needs_new_block and is_wanted():
                try:
                    async with self._lock:
                        if self._needs_new_block:
                            await self._replace_block(allocate)
                    break
                except (ProtocolError, TimeoutError) as error:
                    logger.debug("cannot allocate producer ids in advance: %s", error)
                await asyncio.sleep(backoff.next_delay_seconds())
            await self._prefetch_wanted.wait()

    async def _replace_block(self, allocate: Callable[[], Awaitable[tuple[int, int]]]) -> None:
        if self.before_block is not None:
            await self.before_block()
        if self._is_outdated():
            # Drop the old block first. `allocate` makes `is_outdated` False before it returns the
            # new block, so the old ids could otherwise be used meanwhile.
            self._next = self._end
        first, count = await allocate()
        self._next, self._end = first, first + count
