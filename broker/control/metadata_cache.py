"""Keeps the broker's copy of the cluster metadata, and lets callers wait until it is current.

The copy is called the *image*. The controller sends either records that change the image, or a
snapshot that replaces it. Listeners receive a *delta*, which says what has changed. Long work is
written as a generator (`Steps`), so that the event loop can serve requests at each `yield`.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial

from broker.control.commands import CommandSender, controller_time_limit, decision_timeout_ms
from controller.generated import metadata_pb2 as pb
from controller.metadata.mirror_state import (
    MirroredTopic,
    MirroredTopicRemoved,
    MirrorLink,
    MirrorLinkRemoved,
)
from controller.metadata.staging import OBJECTS_PER_STEP, RECORDS_PER_STEP, replay_atomically
from controller.metadata.state import (
    TOPIC,
    Account,
    AclAdded,
    AclRemoved,
    BrokerRegistration,
    BrokerUnregistered,
    ClusterState,
    ConfigsChanged,
    ControllerActivated,
    DelegationToken,
    DelegationTokenRemoved,
    DeletedTopic,
    DeletedTopicForgotten,
    MissedMarker,
    PartitionMetadata,
    PartitionsChanged,
    QuotasChanged,
    Record,
    ReplicaDirectory,
    RestoreReleased,
    ScramCredentialChanged,
    ScramCredentialRemoved,
    TopicCreated,
    TopicMetadata,
    TopicRemoved,
    TopicRestore,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.security.acls import Acl, AclPermission
from ottla.core.security.scram import ScramMechanism
from storage.process.interpreter import gc_untrack
from storage.process.slicing import Steps, run_steps_without_pausing, steps_for_each


@dataclass(slots=True)
class MetadataDelta:
    """Describes one change of the metadata.

    After a `snapshot` everything may have changed, so `topics`, `partitions`, `brokers` and
    `configs` list everything. `deleted` then lists the topics that the image had before and that
    the snapshot does not have.
    """

    topics: set[Uuid] = field(default_factory=set)
    """Topics that are new or have a changed partition."""
    partitions: list[PartitionMetadata] = field(default_factory=list)
    """The values of new and changed partitions, oldest first. Deleted topics are left out."""
    deleted: dict[Uuid, str] = field(default_factory=dict)
    """The names of deleted topics by topic id. The same delta may undelete them."""
    purged: dict[Uuid, str] = field(default_factory=dict)
    """The names, by topic id, of the deleted topics that this change makes impossible to undelete.
    """
    is_topic_name_reused: bool = False
    """Whether the former name of a topic belongs to another topic."""
    undeleted: bool = False
    """Whether a topic was undeleted. False after a snapshot."""
    brokers: set[int] = field(default_factory=set)
    configs: set[tuple[str, str]] = field(default_factory=set)
    """The type and name of each resource whose settings or defaults changed.

    A topic is also listed if the state of its restore from the archive has changed, or its state as
    a mirrored topic.
    """
    mirrors: bool = False
    """Whether a mirror link or the state of a mirrored topic changed."""
    directories: bool = False
    """Whether the directory of a replica changed."""
    quotas: bool = False
    """Whether any quota changed."""
    acls: list[AclAdded | AclRemoved] = field(default_factory=list)
    """The changes of access control entries, in their order. A snapshot also fills this list."""
    tokens: set[str] = field(default_factory=set)
    """The ids of delegation tokens that are new, renewed or removed. Empty after a snapshot."""
    accounts: set[str] = field(default_factory=set)
    """The principals whose groups or cut-off changed.

    A *cut-off* revokes a principal's access. A snapshot also fills this set.
    """
    cut_off: set[str] = field(default_factory=set)
    """The principals in `accounts` that were cut off, even if the cut-off is already lifted."""
    users_with_changed_password: set[str] = field(default_factory=set)
    """The users whose password was replaced or removed. A snapshot also fills this set."""
    snapshot: bool = False

    def __post_init__(self) -> None:
        gc_untrack(self.partitions)
        gc_untrack(self.acls)


MetadataListener = Callable[[MetadataDelta], Steps[None] | None]
"""A function that is called after each change of the metadata. If its work grows with the delta, it
is a generator (controller/metadata/staging.py).
"""


class MetadataCache:
    """The broker's image of the cluster's metadata, and the listeners that it calls after a change.

    The image is an instance of the controller's own state class, changed by the same records. It
    never returns to an older state: metadata with a lower controller epoch or a lower offset is
    refused (SAFETY.md, rule 13).

    All calls are on the event loop. The image changes atomically. In the same iteration of the
    loop, the listeners are called in the order in which they subscribed, and each generator runs
    its first step. The next change is applied only after all listeners have finished. Until then,
    `wait_offset` does not return for this change, and heartbeats report the previous offset to the
    controller.
    """

    def __init__(self) -> None:
        self.state = ClusterState()
        """The current image. A snapshot replaces it, so read the attribute again after every await.
        """
        self.offset = 0
        """The image contains everything up to this offset; 0 before the first metadata arrives."""
        self.controller_epoch = 0
        self.previous_process_position = (0, 0)
        """The controller epoch and the offset of the metadata that the previous process left on
        disk.
        """
        self._listeners: list[MetadataListener] = []
        self._unfinished_listeners: deque[Steps[None]] = deque()
        """The listeners that have yet to finish the latest change."""
        self._previous_offset = 0
        # A heap of (awaited offset, sequence number, future).
        self._waiters: list[tuple[int, int, asyncio.Future[None]]] = []
        self._waiter_sequence = itertools.count()

    @property
    def applied_offset(self) -> int:
        """The metadata offset up to which all listeners have applied every change."""
        return self._previous_offset if self._unfinished_listeners else self.offset

    def subscribe(self, listener: MetadataListener) -> Callable[[], None]:
        """Call `listener` after every change, until the returned function is called."""
        self._listeners.append(listener)

        def unsubscribe() -> None:
            if listener in self._listeners:
                self._listeners.remove(listener)

        return unsubscribe

    async def wait_offset(self, offset: int, timeout_ms: int) -> None:
        """Wait until the image contains `offset`. Raises REQUEST_TIMED_OUT after `timeout_ms`."""
        if self.applied_offset >= offset:
            return
        future = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiters, (offset, next(self._waiter_sequence), future))
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await future
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.REQUEST_TIMED_OUT,
                f"this broker's metadata is at offset {self.applied_offset} and did not reach "
                f"{offset} in time",
            ) from None

    # ---- for the session with the controller

    def check_controller_epoch(self, controller_epoch: int, offset: int) -> None:
        """Raise STALE_CONTROLLER_EPOCH for metadata from a controller that has been replaced."""
        if controller_epoch < self.controller_epoch or offset < self.offset:
            raise ProtocolError(
                ErrorCode.STALE_CONTROLLER_EPOCH,
                f"the controller sent metadata of epoch {controller_epoch} and offset {offset}, "
                f"but this broker has epoch {self.controller_epoch} and offset {self.offset}",
            )

    def apply(self, records: Iterable[Record], offset: int, controller_epoch: int) -> None:
        """Apply the records up to `offset` at once, without the pauses of `apply_in_steps`."""
        run_steps_without_pausing(self.apply_in_steps([*records], offset, controller_epoch))

    def install(self, state: ClusterState, offset: int, controller_epoch: int) -> None:
        """Replace the image by a snapshot at once, without the pauses of
        `install_snapshot_in_steps`.
        """
        run_steps_without_pausing(self.install_snapshot_in_steps(state, offset, controller_epoch))

    def apply_in_steps(
        self, records: Sequence[Record], offset: int, controller_epoch: int
    ) -> Steps[None]:
        """Apply the records up to `offset`."""
        self.check_controller_epoch(controller_epoch, offset)
        delta = MetadataDelta()
        yield from replay_atomically(self.state, records, partial(_add_record_to_delta, delta))
        if delta.deleted:
            delta.partitions = [p for p in delta.partitions if p.topic_id in self.state.topics]
            delta.is_topic_name_reused = not self.state.topic_ids.keys().isdisjoint(
                delta.deleted.values()
            )
        yield from self._advance_offset_and_notify(offset, controller_epoch, delta)

    def install_snapshot_in_steps(
        self, state: ClusterState, offset: int, controller_epoch: int
    ) -> Steps[None]:
        """Replace the whole image by a snapshot."""
        self.check_controller_epoch(controller_epoch, offset)
        delta = yield from _snapshot_delta(self.state, state)
        self.state = state
        yield from self._advance_offset_and_notify(offset, controller_epoch, delta)

    def _advance_offset_and_notify(
        self, offset: int, controller_epoch: int, delta: MetadataDelta
    ) -> Steps[None]:
        """Set the new offset, run all listeners to their end, and then wake the callers of
        `wait_offset`.
        """
        self._previous_offset, self.offset = self.offset, offset
        self.controller_epoch = controller_epoch
        if delta.purged:
            delta.purged = {i: n for i, n in delta.purged.items() if i not in self.state.topics}
        for listener in tuple(self._listeners):
            steps = listener(delta)
            # Run the first step. A generator yields None, so None means that it has more steps.
            if steps is not None and next(steps, "done") is None:
                self._unfinished_listeners.append(steps)
        while self._unfinished_listeners:
            yield
            yield from self._unfinished_listeners[0]
            self._unfinished_listeners.popleft()
        waiters = self._waiters
        while waiters and waiters[0][0] <= self.offset:
            _, _, future = heapq.heappop(waiters)
            if not future.done():
                future.set_result(None)


def _snapshot_delta(before: ClusterState, after: ClusterState) -> Steps[MetadataDelta]:
    """Return the delta between the image `before` and the snapshot `after`."""
    delta = MetadataDelta(snapshot=True, mirrors=bool(before.mirror_links or after.mirror_links))
    delta.brokers.update(after.brokers, before.brokers)
    delta.configs.update(after.configs, before.configs)
    restored_or_mirrored_ids = {
        *before.restores,
        *after.restores,
        *before.mirrored_topics,
        *after.mirrored_topics,
    }
    for topic_id in restored_or_mirrored_ids & after.topics.keys():
        delta.configs.add((TOPIC, after.topics[topic_id].name))
    for deleted, _ in before.undeletable_topics():
        if deleted.topic_id not in after.deleted_partitions:
            delta.purged[deleted.topic_id] = deleted.name
    denials: list[AclRemoved] = []

    def note_new_topic(topic: TopicMetadata) -> None:
        delta.topics.add(topic.topic_id)
        delta.partitions += topic.partitions

    def note_old_topic(topic: TopicMetadata) -> None:
        if topic.topic_id not in after.topics:
            delta.deleted[topic.topic_id] = topic.name
        delta.is_topic_name_reused |= (
            after.topic_ids.get(topic.name, topic.topic_id) != topic.topic_id
        )

    def note_new_acl(acl: Acl) -> None:
        if acl not in before.acls:
            delta.acls.append(AclAdded(acl))

    def note_old_acl(acl: Acl) -> None:
        if acl not in after.acls:
            removals = denials if acl.permission is AclPermission.DENY else delta.acls
            removals.append(AclRemoved(acl))

    def note_account(principal: str) -> None:
        _add_account_to_delta(delta, after.account(principal), before)

    def note_old_password(key: tuple[str, ScramMechanism]) -> None:
        if after.scram_credentials.get(key) != before.scram_credentials[key]:
            delta.users_with_changed_password.add(key[0])

    yield from steps_for_each(before.scram_credentials, note_old_password, RECORDS_PER_STEP)
    yield from steps_for_each(after.accounts, note_account, RECORDS_PER_STEP)
    yield from steps_for_each(before.accounts, note_account, RECORDS_PER_STEP)
    yield from steps_for_each(after.topics.values(), note_new_topic, OBJECTS_PER_STEP)
    yield from steps_for_each(before.topics.values(), note_old_topic, OBJECTS_PER_STEP)
    yield from steps_for_each(after.acls, note_new_acl, RECORDS_PER_STEP)
    yield from steps_for_each(before.acls, note_old_acl, RECORDS_PER_STEP)
    # Remove DENY entries last. Listeners apply the list in steps, and an ALLOW entry that a DENY
    # entry overruled must not take effect between two steps.
    delta.acls += denials
    return delta


def _add_account_to_delta(delta: MetadataDelta, account: Account, before: ClusterState) -> None:
    former = before.account(account.principal)
    if account != former:
        delta.accounts.add(account.principal)
    if account.cut_off_timestamp_ms > former.cut_off_timestamp_ms:
        delta.cut_off.add(account.principal)


def _add_record_to_delta(delta: MetadataDelta, record: Record, before: ClusterState) -> None:
    """Add to `delta` what `record` changes; `before` is the state without the record."""
    match record:
        case PartitionsChanged():
            delta.topics.add(record.topic_id)
            delta.partitions += record.partitions
        case MissedMarker(topic_id, index):
            if (partition := before.partition(topic_id, index)) is not None:
                delta.partitions.append(partition)
        case TopicCreated():
            delta.topics.add(record.topic_id)
            delta.mirrors |= record.topic_id in before.mirrored_topics
            delta.undeleted |= record.undeleted_partition_count > 0
        case TopicRemoved(topic_id):
            name = before.topics[topic_id].name
            delta.topics.discard(topic_id)
            delta.deleted[topic_id] = name
            delta.mirrors |= topic_id in before.mirrored_topics
            delta.configs.add((TOPIC, name))
        case DeletedTopic(topic_id, undeletion=None) | DeletedTopicForgotten(topic_id):
            if topic_id in before.deleted_partitions:
                delta.purged[topic_id] = before.deleted_topics[topic_id].name
        case BrokerRegistration() | BrokerUnregistered():
            delta.brokers.add(record.broker_id)
        case ConfigsChanged():
            delta.configs.add((record.resource_type, record.resource_name))
        case TopicRestore(topic_id) | RestoreReleased(topic_id):
            if topic_id in before.topics:
                delta.configs.add((TOPIC, before.topics[topic_id].name))
        case MirrorLink() | MirrorLinkRemoved():
            delta.mirrors = True
        case MirroredTopic(topic_id) | MirroredTopicRemoved(topic_id):
            delta.mirrors = True
            if topic_id in before.topics:
                delta.configs.add((TOPIC, before.topics[topic_id].name))
        case ReplicaDirectory():
            delta.directories = True
        case QuotasChanged():
            delta.quotas = True
        case AclAdded() | AclRemoved():
            delta.acls.append(record)
        case DelegationToken() | DelegationTokenRemoved():
            delta.tokens.add(record.token_id)
        case ScramCredentialChanged(user, mechanism) | ScramCredentialRemoved(user, mechanism):
            if (user, mechanism) in before.scram_credentials:
                delta.users_with_changed_password.add(user)
        case Account():
            _add_account_to_delta(delta, record, before)
        case ControllerActivated():
            if record.election_defaults() != before.election_defaults():
                delta.configs.update(zip(itertools.repeat(TOPIC), before.topic_ids))
        case _:
            pass


# Brings this broker's metadata up to date with the active controller (SAFETY.md, rule 26).
#
# The broker sends a command that changes nothing. Its response has the offset of the latest change,
# and the broker waits until its own image contains that offset. Controllers of every release
# support this command. One command is in flight at a time, and it serves all callers that waited
# for it.


class MetadataCatchUp:
    """Lets callers wait for current metadata. They continue in the order of their calls."""

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache
        self._lock = asyncio.Lock()
        self._sent_count = 0
        self._completed_number = 0
        """The sequence number of the latest command whose offset the image has reached.

        `_sent_count` counts the commands.
        """

    async def wait(self, timeout_ms: int) -> None:
        """Return once the image has all changes from before this call.

        Raises the errors of `controller_time_limit`.
        """
        sent_before = self._sent_count
        too_slow = (
            "this broker did not receive the current metadata from the active controller in "
            "time, and changed nothing: try again, or run 'ottla doctor'"
        )
        async with controller_time_limit(timeout_ms, too_slow), self._lock:
            # A command that was sent after this call began has already completed.
            if self._completed_number > sent_before:
                return
            self._sent_count += 1
            command = pb.Command(create_partitions=pb.CreatePartitions(validate_only=True))
            response = await self._commands.execute(command, timeout_ms, wait_for_brokers=False)
            await self._cache.wait_offset(response.offset, decision_timeout_ms(timeout_ms))
            self._completed_number = self._sent_count
