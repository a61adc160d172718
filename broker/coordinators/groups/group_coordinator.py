"""The interface of the group coordinator, which the request handlers call.

It sends each request to the partition of __consumer_offsets to which the group id hashes (rule 16
in tests/SAFETY.md). It rejects requests that no group would accept. Every method makes or queues
its decision before it returns, so that a connection's requests are decided in order. The returned
future completes with the response. Cancelling it means that the client is gone.

A *decision* is the function that handles one request on the state of a partition, its
`GroupStateMachine`. It receives a *ticket*, which identifies the request, and a *turn*, which
collects records and responses. A *shard* is one such partition while this broker leads it.

A deleted topic can be *undeleted* (restored) until it is *purged* (removed for good).
`runtime.tell` runs a decision that has no response. `paced` lets the event loop run during a long
loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import uuid
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import batched
from typing import Any, Final, Protocol

from broker.control.metadata_cache import MetadataDelta
from broker.coordinators.groups.idle_groups import UnusedGroups, choose_deletions, limit_problems
from broker.coordinators.groups.kind import KindSpecificRequest, TopicsView
from broker.coordinators.groups.machine import GROUPS_PER_TURN, GroupStateMachine
from broker.coordinators.groups.offsets import forget_topics
from broker.coordinators.groups.records import KEY_PREFIXES_KEEPING_OLD_VALUES
from broker.coordinators.groups.refusals import MachineRequestHandler, with_leadership_proof
from broker.coordinators.groups.requests import (
    CommitRequest,
    FetchedOffset,
    FetchRequest,
    GroupDescription,
    GroupListing,
    HeartbeatRequest,
    JoinRequest,
    JoinResult,
    LeaveRequest,
    SyncRequest,
    SyncResult,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import CommittedOffset, Record, all_fit_in_record
from broker.coordinators.runtime.internal_topic import TOPIC, InternalTopic, TopicCreator
from broker.coordinators.runtime.machine import DecisionEffects, RequestTicket
from broker.coordinators.runtime.replicated_partition import ReplicatedPartition
from broker.coordinators.runtime.responses import failed_future
from broker.coordinators.runtime.router import ShardRouter
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.runtime.shard import ShardLimits
from broker.coordinators.runtime.topic_settings import MetadataSource, record_bytes_max
from broker.replication.interfaces import LeadershipChange, TransactionMarker
from controller.metadata.rules import finalized_level
from controller.metadata.state import GROUP, PartitionMetadata, TopicMetadata
from ottla.core.clock import Clock
from ottla.core.configs.broker_configs import ASSIGNMENT_INTERVAL_CONFIGS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.core.levels import Level
from ottla.protocol.extensions.deleted_topics import is_deleted_name
from storage.process.memory import budget
from storage.process.slicing import Work, paced
lazy from broker.coordinators.groups.mirrored_offsets import MirroredOffsetUpdate


class Replicas(Protocol):
    """The part of broker.replication.manager.ReplicaManager that groups need."""

    def partition(self, topic: str, index: int) -> ReplicatedPartition: ...

    def add_leadership_listener(self, listener: Callable[[LeadershipChange], None]) -> None: ...


class Metadata(MetadataSource, Protocol):
    """The part of broker.control.metadata_cache.MetadataCache that groups need."""

    def subscribe(self, listener: Callable[[MetadataDelta], None]) -> Callable[[], None]: ...


class ShareStateManager(Protocol):
    """Manages the state that groups have at the share coordinator."""

    def delete(
        self, group_id: str, delete_records: Callable[[], Awaitable[object]]
    ) -> Awaitable[None]:
        """Delete the state of a group, and then call `delete_records`."""

    def cancel_jobs(self, is_affected: Callable[[str], bool]) -> None:
        """Cancel the running jobs of the groups for which `is_affected(group_id)` is true, because
        their coordinator has changed.
        """


class GroupCoordinator:
    """Coordinates all groups whose partition of __consumer_offsets this broker leads."""

    def __init__(
        self,
        replicas: Replicas,
        metadata: Metadata,
        controller: TopicCreator,
        settings: GroupSettings,
        clock: Clock,
        source: random.Random | None = None,
        *,
        node_id: int | None = None,
    ) -> None:
        self.share_state_manager: ShareStateManager | None = None
        """The manager of the groups' state at the share coordinator. The code that implements share
        groups sets this attribute.
        """
        self._metadata = metadata
        self._settings = settings
        self._random: Final = source or random.SystemRandom()
        self.topic = InternalTopic(
            TOPIC,
            settings.offsets_topic_num_partitions,
            settings.offsets_topic_replication_factor,
            metadata,
            controller,
        )
        self.runtime: CoordinatorRuntime[GroupStateMachine] = CoordinatorRuntime(
            TOPIC,
            self._new_machine,
            lambda index: replicas.partition(TOPIC, index),
            clock,
            ShardLimits(settings.commit_timeout_ms),
            is_compacted=True,
            # For these keys, a load replays a few earlier values too, not only the latest.
            with_history=KEY_PREFIXES_KEEPING_OLD_VALUES,
        )
        self._node_id = -1 if node_id is None else node_id
        self._router = ShardRouter(self.topic, self.runtime, node_id)
        self._unknown_topics: set[tuple[str, Uuid]] = set()
        self._view: TopicsView | None = None
        self._view_version = 0
        self._name_history: list[str] = []
        replicas.add_leadership_listener(self._on_leadership)
        metadata.subscribe(self._on_metadata)

    def _new_machine(self, index: int) -> GroupStateMachine:
        bytes_max = min(
            self._settings.record_bytes_max, record_bytes_max(self._metadata.state, TOPIC)
        )
        settings = replace(self._settings, record_bytes_max=bytes_max)
        return GroupStateMachine(
            settings,
            self.topics_view,
            self._group_configs,
            lambda: bool(self._metadata.state.mirrored_topics),
            lambda: finalized_level(self._metadata.state) >= Level.OFFSET_USE,
        )

    async def run(self) -> None:
        """Load partitions, apply deadlines and remove old offsets until cancelled."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self.runtime.run())
                tasks.create_task(self._clean_up_periodically())
        finally:
            if self.share_state_manager is not None:
                self.share_state_manager.cancel_jobs(lambda group_id: True)

    # ---- where a group lives

    def partition_of(self, group_id: str) -> PartitionMetadata | None:
        """Return the group's partition, or None if __consumer_offsets does not exist."""
        return self._router.partition_of(group_id)

    async def wait_partition(self, group_id: str) -> PartitionMetadata:
        """Return the group's partition of __consumer_offsets, and wait for it if the topic is new.

        Raises INVALID_GROUP_ID, or NOT_COORDINATOR while __consumer_offsets does not exist.
        """
        _check_group_id(group_id)
        return await self._router.wait_partition(group_id)

    def new_member_id(self, prefix: str) -> str:
        """Return an id in Kafka's format: the name of the client or instance, and a UUID."""
        return f"{prefix}-{uuid.UUID(int=self._random.getrandbits(128), version=4)}"

    # ---- members

    def join(self, request: JoinRequest) -> asyncio.Future[JoinResult]:
        """Join a group.

        Fails with INVALID_GROUP_ID, INVALID_SESSION_TIMEOUT, INVALID_REQUEST and the errors of
        `decide_join`, in this order.
        """
        if not request.group_id:
            return failed_future(ErrorCode.INVALID_GROUP_ID, "the group id is empty")
        settings = self._settings
        timeout_ms = request.session_timeout_ms
        if not settings.min_session_timeout_ms <= timeout_ms <= settings.max_session_timeout_ms:
            return failed_future(
                ErrorCode.INVALID_SESSION_TIMEOUT,
                f"session.timeout.ms must be between {settings.min_session_timeout_ms} and "
                f"{settings.max_session_timeout_ms}, not {timeout_ms}",
            )
        texts = [request.member_id, request.fresh_member_id, request.instance_id or ""]
        texts += [request.client_id, request.protocol_type, *dict(request.protocols)]
        if not all_fit_in_record(texts):
            return failed_future(ErrorCode.INVALID_REQUEST, "a name is longer than 32767 bytes")
        return self._submit(
            request.group_id, lambda m, ticket, turn: m.join(request, ticket, turn), may_create=True
        )

    def sync(self, request: SyncRequest) -> asyncio.Future[SyncResult]:
        return self._submit(request.group_id, lambda m, ticket, turn: m.sync(request, ticket, turn))

    def heartbeat(self, request: HeartbeatRequest) -> asyncio.Future[None]:
        return self._submit(
            request.group_id, lambda m, ticket, turn: m.heartbeat(request, ticket, turn)
        )

    def ask[ResultT](self, request: KindSpecificRequest[ResultT]) -> asyncio.Future[ResultT]:
        """Submit a request that only one type of group supports, such as ConsumerGroupHeartbeat."""
        try:
            request.check()
        except ProtocolError as error:
            return failed_future(error.code, error.message or "")
        joins = getattr(request, "member_epoch", None) == 0
        return self._submit(
            request.group_id, lambda m, ticket, turn: m.ask(request, ticket, turn), may_create=joins
        )

    def leave(self, request: LeaveRequest) -> asyncio.Future[list[ErrorCode]]:
        """Remove members. The result has a code for each."""
        return self._submit(
            request.group_id, lambda m, ticket, turn: m.leave(request, ticket, turn)
        )

    # ---- offsets

    def commit(self, request: CommitRequest) -> asyncio.Future[list[ErrorCode]]:
        """Commit offsets. The result has a code for each."""
        return self._submit(
            request.group_id,
            lambda m, ticket, turn: m.commit(request, ticket, turn),
            may_create=True,
            may_be_empty=True,
        )

    def fetch(self, request: FetchRequest) -> asyncio.Future[list[FetchedOffset]]:
        """Return committed offsets, including those of deleted topics.

        Use `is_current` to filter those out.
        """
        return self._submit(
            request.group_id,
            lambda m, ticket, turn: m.fetch(request, ticket, turn),
            may_be_empty=True,
        )

    def peek_offsets(
        self, group_id: str, partitions: Iterable[tuple[str, int]]
    ) -> dict[tuple[str, int], CommittedOffset] | None:
        """Return the offsets that a group has in these partitions, for the audit log.

        Unlike `fetch`, this does not wait for earlier requests or for replication. Returns None if
        this broker does not serve the group.
        """
        index = self._offsets_partition_index(group_id)
        machine = None if index is None else self.runtime.active_state_machine(index)
        if machine is None:
            return None
        stored = machine.offsets.of_group(group_id)
        offsets = {}
        for topic, partition in paced(partitions):
            committed = stored.get(topic, {}).get(partition)
            if committed and self.is_current(FetchedOffset(topic, partition, committed)):
                offsets[topic, partition] = committed
        return offsets

    def store_mirrored_offsets(
        self, group_id: str, copies: Sequence[MirroredOffsetUpdate]
    ) -> asyncio.Future[bool]:
        """Store offsets that a mirror has copied from its source cluster.

        The result is False if an offset differs and was not replaced because local clients use it.
        """
        return self._submit(
            group_id,
            lambda m, ticket, turn: m.store_mirrored_offsets(group_id, copies, ticket, turn),
            may_create=True,
            may_be_empty=True,
        )

    def confirm_mirrored_offsets(self, topics: Sequence[str]) -> None:
        """Report that a mirror has copied all of the source's offsets in these topics.

        An offset in these topics may then expire, unless `store_mirrored_offsets` keeps restarting
        its retention time.
        """
        for index in self.runtime.indexes:
            self.runtime.tell(index, lambda machine, turn: machine.mirrored.confirm(topics, turn))

    def is_current(self, fetched: FetchedOffset) -> bool:
        """Whether an offset was committed for the topic that currently has this name."""
        if is_deleted_name(fetched.topic):
            return False
        if fetched.committed is None or fetched.committed.topic_id == NIL_UUID:
            return True
        current = self._metadata.state.topic_ids.get(fetched.topic)
        return current is None or current == fetched.committed.topic_id

    def topic_named(self, name: str) -> TopicMetadata | None:
        """Return a topic from this broker's current metadata."""
        return self._metadata.state.topic_named(name)

    def end_transaction(self, index: int, marker: TransactionMarker) -> asyncio.Future[None]:
        """Write a transaction's marker to partition `index` of __consumer_offsets.

        The same step commits or drops the offsets of the transaction."""
        return self.runtime.end_transaction(index, marker)

    def commit_in_transaction(
        self, request: CommitRequest, producer_id: int, producer_epoch: int
    ) -> asyncio.Future[list[ErrorCode]]:
        """Add offsets to the producer's transaction. The result has a code for each.

        They become valid when the transaction is committed.
        """
        index = self._offsets_partition_index(request.group_id)
        if index is not None and self.runtime.has_pending_marker(index, producer_id):
            # The caller checked that the transaction is open, but its end marker is already queued.
            # These offsets would be written after the marker, outside the transaction.
            return failed_future(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "a transaction is ending")
        return self._submit(
            request.group_id,
            lambda m, ticket, turn: m.commit_in_transaction(
                request, (producer_id, producer_epoch), ticket, turn
            ),
            may_create=True,
        )

    # ---- tools

    def describe(self, group_id: str) -> asyncio.Future[GroupDescription]:
        return self._submit(
            group_id,
            lambda m, ticket, turn: m.describe(group_id, ticket, turn),
            may_be_empty=True,
        )

    def delete(self, group_id: str) -> asyncio.Future[None]:
        """Delete a group. The states of its share partitions are deleted first, in a task."""
        index = self._offsets_partition_index(group_id)
        machine = None if index is None else self.runtime.active_state_machine(index)
        group = None if machine is None else machine.groups.get(group_id)
        if (
            index is None
            or group is None
            or not (group.has_share_state and self.share_state_manager)
        ):
            return self._delete_records(group_id)
        # A group with members is rejected by `_delete_records`, and its share state must stay. But
        # if the shard is busy, queued requests may remove the members first, so this shortcut is
        # not taken.
        if group.members and not self.runtime.is_busy(index):
            return self._delete_records(group_id)
        deletion = self.share_state_manager.delete(group_id, lambda: self._delete_records(group_id))
        return asyncio.ensure_future(deletion)

    def _delete_records(self, group_id: str) -> asyncio.Future[None]:
        return self._submit(
            group_id, lambda m, ticket, turn: m.delete(group_id, ticket, turn), may_be_empty=True
        )

    def delete_offsets(
        self, group_id: str, partitions: Sequence[tuple[str, int]]
    ) -> asyncio.Future[list[ErrorCode]]:
        """Delete offsets. The result has a code for each partition."""
        return self._submit(
            group_id,
            lambda m, ticket, turn: m.delete_offsets(group_id, partitions, ticket, turn),
        )

    async def list_groups(self) -> list[GroupListing]:
        """List the groups of all partitions that this broker leads.

        Raises COORDINATOR_LOAD_IN_PROGRESS while a partition is loading.
        """
        listings: list[GroupListing] = []
        futures = [
            self.runtime.submit(i, GroupStateMachine.list_groups) for i in self.runtime.indexes
        ]
        for result in await asyncio.gather(*futures, return_exceptions=True):
            if isinstance(result, list):
                listings += result
            elif not _is_not_coordinator(result):
                raise result
        return listings

    # ---- routing

    def _offsets_partition_index(self, group_id: str) -> int | None:
        partition = self.partition_of(group_id)
        return None if partition is None else partition.index

    def _submit(
        self,
        group_id: str,
        decide: MachineRequestHandler,
        *,
        may_be_empty: bool = False,
        may_create: bool = False,
    ) -> asyncio.Future[Any]:
        """Queue `decide` on the group's partition.

        `may_be_empty` allows an empty group id. `may_create` means that the request may create the
        group.
        """
        try:
            _check_group_id(group_id, may_be_empty=may_be_empty)
        except ProtocolError as error:
            return failed_future(error.code, error.message or "")
        # `budget.is_short` means that the broker is short of memory.
        if may_create and budget.is_short:
            decide = _refuse_new_groups_if_low_memory(group_id, decide)
        # The wrapper delays errors that end a membership, until a committed record proves that this
        # broker is still the coordinator.
        return self._router.submit(group_id, with_leadership_proof(decide))

    # ---- changes of metadata and leadership

    def _group_configs(self, group_id: str) -> Mapping[str, str]:
        """Return the group's own settings, and the group defaults that were set at run time."""
        state = self._metadata.state
        broker_configs = state.dynamic_broker_configs(self._node_id)
        defaults = {
            config.name.removeprefix("group."): broker_configs[config.name]
            for config in ASSIGNMENT_INTERVAL_CONFIGS.values()
            if config.name in broker_configs
        }
        return {**defaults, **state.configs.get((GROUP, group_id), {})}

    def topic_name(self, topic_id: Uuid) -> str | None:
        topic = self._metadata.state.topics.get(topic_id)
        return None if topic is None else topic.name

    def topics_view(self) -> TopicsView:
        """Return the topics in this broker's current metadata.

        The view is cached until topics, ACLs or mirrors change. Building it may let the event loop
        run. If they change meanwhile, the view is returned but not cached.
        """
        if self._view is not None:
            return self._view
        state, version = self._metadata.state, self._view_version
        topics = [*state.topics.values()]
        # These are the deleted topics that can still be undeleted.
        recoverable = {topic.topic_id: topic.name for topic, _ in state.undeletable_topics()}
        mirrored = state.mirrored_topics.copy()
        by_name = {t.name: (t.topic_id, len(t.partitions)) for t in paced(topics)}
        if len(self._name_history) > 2 * len(by_name):  # most of these topics are deleted
            self._name_history = []
        self._name_history += sorted(by_name.keys() - self._name_history)
        view = TopicsView(
            by_name,
            version,
            recoverable,
            any(topic.undeleted_partition_count for topic in topics),
            {
                topic.name: mirrored[topic.topic_id].since_timestamp_ms
                for topic in (topics if mirrored else ())
                if topic.topic_id in mirrored and state.is_mirrored(topic.topic_id)
            },
            self._name_history,
        )
        if version == self._view_version:
            self._view = view
        return view

    def _on_leadership(self, change: LeadershipChange) -> None:
        if change.topic != TOPIC:
            return
        former_epoch = self.runtime.leader_epoch(change.index)
        self.runtime.on_leadership(change.index, change.leader_epoch, change.is_leader)
        has_ended = former_epoch not in (None, self.runtime.leader_epoch(change.index))
        if has_ended and self.share_state_manager is not None:
            self.share_state_manager.cancel_jobs(
                lambda group: self._offsets_partition_index(group) == change.index
            )

    def _on_metadata(self, delta: MetadataDelta) -> None:
        topics_changed = delta.deleted or delta.purged or delta.undeleted or delta.snapshot
        if topics_changed or delta.acls or delta.mirrors or not self._is_in_view(delta.topics):
            self._view = None
            self._view_version += 1
        if gone_for_good := {
            i: name for i, name in delta.deleted.items() if not self._exists_or_can_be_undeleted(i)
        }:
            self._forget_topics(gone_for_good, just_now=True)
        if delta.purged:
            self._forget_topics(delta.purged, just_now=False)
        if (
            len(gone_for_good) < len(delta.deleted)
            or delta.purged
            or delta.undeleted
            or delta.snapshot
        ):
            self._move_offsets_of_renamed_topics(delta)

    def _is_in_view(self, topic_ids: Iterable[Uuid]) -> bool:
        """Whether the cached view has these topics with their current ids and partition counts.

        A new leader or ISR must keep the view, because each new view makes every group check its
        subscriptions again.
        """
        known = {} if self._view is None else self._view.topics
        return all(
            topic is not None and known.get(topic.name) == (topic.topic_id, len(topic.partitions))
            for topic in map(self._metadata.state.topics.get, topic_ids)
        )

    def _exists_or_can_be_undeleted(self, topic_id: Uuid) -> bool:
        """Whether a topic exists or can be undeleted."""
        state = self._metadata.state
        return topic_id in state.topics or topic_id in state.deleted_partitions

    def _move_offsets_of_renamed_topics(self, delta: MetadataDelta) -> None:
        """Make each shard move the offsets of deleted topics to a reserved topic name, and those of
        undeleted topics back (kept_offsets.py).
        """
        for index in self.runtime.indexes:
            self.runtime.tell(
                index, lambda machine, turn: machine.move_offsets(turn, delta.deleted)
            )
            # A snapshot may hide that a topic was deleted and undeleted, so check all offsets.
            if delta.snapshot:
                self.runtime.tell(index, GroupStateMachine.move_offsets)

    def _forget_topics(self, deleted: Mapping[Uuid, str], *, just_now: bool) -> None:
        """Make each shard delete the offsets of topics that are gone for good.

        `just_now` means that the topics existed until this metadata change, so offsets without a
        topic id are deleted too.
        """
        for index in self.runtime.indexes:
            self.runtime.tell(
                index,
                lambda machine, turn: machine.forget_topics(deleted, turn, just_now=just_now),
            )

    async def _clean_up_periodically(self) -> None:
        while True:
            await asyncio.sleep(self._settings.offsets_retention_check_interval_ms / 1000)
            self.drop_offsets_of_unknown_topics()
            await self.delete_idle_groups()

    def drop_offsets_of_unknown_topics(self) -> None:
        """Drop the offsets of topics whose deletion was missed during a change of coordinator.

        A topic counts as deleted if it is unknown in two consecutive calls, one check interval
        apart. One call is not enough: the former coordinator may have stored offsets for a new
        topic that is not yet in this broker's metadata.
        """
        unknown_last_time, self._unknown_topics = self._unknown_topics, set()

        def forget(machine: GroupStateMachine, turn: DecisionEffects[Record]) -> None:
            unknown = {
                topic for topic in paced(machine.stored_topics()) if self._is_unknown(*topic)
            }
            self._unknown_topics |= unknown
            vanished = sorted(unknown & unknown_last_time)
            if by_id := {topic_id: name for name, topic_id in vanished if topic_id != NIL_UUID}:
                machine.forget_topics(by_id, turn, just_now=False)
            for name, topic_id in vanished:
                if topic_id == NIL_UUID:
                    forget_topics(
                        machine.offsets, machine.pending, {NIL_UUID: name}, turn, just_now=False
                    )

        for index in self.runtime.indexes:
            self.runtime.tell(index, forget)

    def _is_unknown(self, name: str, topic_id: Uuid) -> bool:
        """Whether a topic neither exists nor can be undeleted. Without an id, its name decides."""
        if topic_id != NIL_UUID:
            return not self._exists_or_can_be_undeleted(topic_id)
        return (
            self.topic_named(name) is None
            and name not in self.topics_view().recoverable_deleted_topics.values()
        )

    # ---- abandoned groups

    async def delete_idle_groups(self) -> None:
        """Delete idle groups until their offsets are within the limit (idle_groups.py)."""
        offsets_max = self._settings.idle_offsets_max
        # After a failed write or a change of leader, the next check continues.
        with contextlib.suppress(ProtocolError):
            while chosen := await Work(partial(choose_deletions, self._unused(), offsets_max)):
                for index, group_ids in chosen.items():
                    for some_ids in batched(group_ids, GROUPS_PER_TURN, strict=False):
                        await self._delete_if_idle(index, some_ids)

    def _delete_if_idle(self, index: int, group_ids: Sequence[str]) -> asyncio.Future[None]:
        return self.runtime.submit(
            index, lambda m, ticket, turn: m.delete_idle_groups(group_ids, ticket, turn)
        )

    def problems(self) -> Iterator[Problem]:
        """Yield a problem if the offsets of unused groups approach their limit."""
        return limit_problems(self._unused().values(), self._settings.idle_offsets_max)

    def _unused(self) -> dict[int, UnusedGroups]:
        return {
            index: machine.unused
            for index in self.runtime.indexes
            if (machine := self.runtime.active_state_machine(index)) is not None
        }


def _check_group_id(group_id: str, *, may_be_empty: bool = False) -> None:
    """Raise INVALID_GROUP_ID if the id is empty or too long.

    Old clients commit and fetch with an empty group id. Such a group can be described and deleted,
    but has no members (KIP-289).
    """
    if not group_id and not may_be_empty:
        raise ProtocolError(ErrorCode.INVALID_GROUP_ID, "the group id is empty")
    if not all_fit_in_record([group_id]):
        raise ProtocolError(ErrorCode.INVALID_GROUP_ID, "the group id is longer than 32767 bytes")


def _is_not_coordinator(error: BaseException) -> bool:
    return isinstance(error, ProtocolError) and error.code is ErrorCode.NOT_COORDINATOR


def _refuse_new_groups_if_low_memory(
    group_id: str, decide: MachineRequestHandler
) -> MachineRequestHandler:
    """Wrap `decide`, so that it creates no group while the broker is short of memory."""

    def run(machine: GroupStateMachine, ticket: RequestTicket, turn: DecisionEffects[Any]) -> None:
        if not machine.has_group(group_id):
            budget.check_may_add_state("groups")
        decide(machine, ticket, turn)

    return run
