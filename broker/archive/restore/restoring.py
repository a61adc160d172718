"""Restores a whole cluster or one topic. Any broker can do it.

    1  choose the point, and check that nothing is in the way
    2  join the archive, and pin the point
    3  a whole cluster: add its users, rights, quotas and settings
    4  create the topics, the internal ones last: their offsets name the others
    5  every broker builds its replicas (seeding.py), and adds transactional ids (outcomes.py)
    6  the unfenced broker with the lowest id finishes each restore

Each step may be repeated, and a request that is sent again continues with the same point. Steps 5
and 6 are driven by the metadata, and so continue without the request.

A restore is finished when every replica that can be elected has its log, and this cluster's own
manifest lists the records that stay in the archive.

A *restore point*, or point, is a manifest from which the cluster can be restored. To *join* the
archive is to register as a cluster that writes to it. A *pin* is an object by which one cluster
stops another from deleting a manifest and its objects. A *drill* is a restore that downloads all
records and does not join. `Work` runs a long function in slices, so that the function does not
block the event loop.

A *history* is the chain of manifests that one cluster writes under one key prefix. To *seed* a
replica is to build its log from the archive.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.manifests.maintenance import Maintenance
from broker.archive.membership import UNFINISHED_RESTORE_PIN_SUFFIX, history_id, pin, pin_key
from broker.archive.notes import OperatorNotes, join_names
from broker.archive.points import cluster_settings
from broker.archive.points.point_choice import (
    RestoreSource,
    choose_point,
    kept_restore_points,
    read_restore_source,
    time_text,
)
from broker.archive.restore.empty_topics import delete_topics_if_all_empty
from broker.archive.restore.outcomes import Coordinators, TransactionOutcomeRestorer
from broker.archive.restore.releasing import preview_retention
from broker.archive.restore.reservations import RestoreReservations
from broker.archive.restore.restore_plan import note_topics_without_backup, plan_topic
from broker.archive.restore.seeding import RestoredLogBuilder, records_bytes
from broker.archive.view import CommittedManifestCache
from broker.control.client import ControllerClient
from broker.control.metadata_cache import MetadataCache
from broker.control.producer_ranges import range_start_after_restore
from broker.control.requests import TopicToRestore
from broker.generated.archiving_pb2 import Request, Restoring, RestoringQuestion
from broker.replication.manager import ReplicaManager
from broker.rpc.links import InterBrokerTransport
from controller.metadata.state import (
    ALL_BROKERS,
    BROKER,
    INTERNAL_TOPICS,
    ClusterState,
    PartitionMetadata,
    TopicMetadata,
    TopicRestore,
)
from controller.metadata.topic_policy import replication_factor_min
from ottla.core.configs.config_spec import shown
from ottla.core.configs.topic_configs import topic_defaults
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import NAMES_MAX, Problem
from ottla.core.identifiers import AUDIT_TOPIC, Uuid, random_uuid, topic_name_fault
from ottla.core.security.acls import Acl
from ottla.core.security.authorization import AccessRules
from ottla.protocol.calls.backup import PlannedTopic, RestorePlan, RestoreRequest, TopicProgress
from storage.archive.store import ArchiveError, MissingObject
from storage.generated.archive_pb2 import Topic
from storage.process.slicing import Work, paced

logger = logging.getLogger(__name__)

METADATA_CATCH_UP_MS: Final = 10_000
QUERY_TIMEOUT_SECONDS: Final = 5.0
FINISH_POLL_MS_RANGE: Final = (50, 1_000)
"""The first and the longest pause between two checks whether the replicas are built."""


@dataclass(frozen=True, slots=True)
class RestoreDependencies:
    """The parts of its broker's higher layers that a restore uses."""

    group_ids: Callable[[set[str]], Awaitable[Sequence[str]]]
    """Returns the groups that have committed offsets (`Coordinators.groups_with_offsets`)."""
    access_rules: Callable[[Iterable[Acl]], AccessRules] | None
    """Builds the authorizer's rules. None without an authorizer."""
    topic_defaults: Mapping[str, str]
    audit_topic: str | None
    """The name of the audit topic. It belongs to this cluster, and never prevents a restore."""
    coordinators: Coordinators | None = None
    """The broker's coordinators, or None if the broker serves no clients."""


class Restorer:
    """Runs the restores of one broker. `links` calls `serve` on other brokers."""

    def __init__(
        self,
        *,
        node_id: int,
        view: CommittedManifestCache,
        maintenance: Maintenance,
        metadata: MetadataCache,
        controller: ControllerClient,
        replicas: ReplicaManager,
        links: InterBrokerTransport,
        host: RestoreDependencies,
    ) -> None:
        self._node_id = node_id
        self._view = view
        self._maintenance = maintenance
        self._store = view.store
        self._metadata = metadata
        self._controller = controller
        self._replicas = replicas
        self._links = links
        self._host = host
        self._seeder = RestoredLogBuilder(
            view.store,
            metadata,
            replicas.replica_logs,
            replicas.log_manager,
            replicas.log_config,
            replicas.clock,
        )
        self._lock = asyncio.Lock()
        self._changed = asyncio.Event()
        self.reservations = RestoreReservations(view.store, metadata, controller, replicas.clock)
        self._outcomes = (
            None
            if host.coordinators is None
            else TransactionOutcomeRestorer(view.store, metadata, host.coordinators)
        )
        metadata.subscribe(self._on_metadata)

    def topic_defaults(self) -> dict[str, str]:
        """Return the topic defaults from this broker's settings file and its run-time settings."""
        dynamic = self._metadata.state.dynamic_broker_configs(self._node_id)
        return {**self._host.topic_defaults, **topic_defaults(dynamic)}

    def _on_metadata(self, _delta: object) -> None:
        if self._metadata.state.restores or self._seeder.progress:
            self._changed.set()

    def problems(self) -> Iterator[Problem]:
        yield from self._seeder.problems()
        yield from self.reservations.problems()

    def progress(self) -> list[TopicProgress]:
        """Return the progress of each restored topic. Run this method inside a `Work`."""
        state, topic_progress = self._metadata.state, []
        for topic_id, restore in paced([*state.restores.items()]):
            if (topic := state.topics.get(topic_id)) is not None:
                replicas = self._seeder.progress.get(topic_id, {}).values()
                errors = (
                    f"{replica.name}: {replica.error}"
                    for replica in replicas
                    if replica.error is not None
                )
                topic_progress.append(
                    TopicProgress(
                        name=topic.name,
                        is_finished=restore.is_finished,
                        downloaded_bytes=sum(replica.downloaded_bytes for replica in replicas),
                        total_bytes=sum(replica.total_bytes for replica in replicas),
                        error=next(errors, None),
                        expired=preview_retention(topic, self._node_id, self._replicas, self._view)
                        if restore.is_finished
                        else None,
                    )
                )
        return topic_progress

    # ---- steps 1 to 4

    async def restore(self, request: RestoreRequest) -> RestorePlan:
        """Begin a restore, and return its plan when the topics exist.

        Raises ProtocolError or ArchiveError with the reason if the restore is not possible.
        """
        _check_request(request)
        async with self._lock:
            await self._controller.catch_up.wait(METADATA_CATCH_UP_MS)
            source = await self._choose_source(request)
            notes = OperatorNotes()
            for sentence in source.notes:
                notes.add(sentence)
            state = self._metadata.state.copy()
            source_topics = await Work(partial(self._select_topics, state, source, request, notes))
            new_topics = {
                name: topic
                for name, topic in source_topics.items()
                if not _is_restored_from(state, name, source)
            }
            if source_topics and not new_topics:
                notes = OperatorNotes()
                notes.add("This restore was begun before, and is not repeated.")
                if request.is_joining and not request.is_dry_run:  # a drill becomes a real restore
                    await self._maintenance.join()
                return await Work(
                    partial(_build_plan_report, state, source, source_topics, [], notes)
                )
            settings = ClusterState()
            empty_topics = [
                topic
                for topic in map(state.topic_named, new_topics)
                if topic and not topic.internal
            ]
            if request.topic is None:
                await self._check_empty(empty_topics)
                await self._check_no_committed_offsets(source_topics)
                settings = await self._settings_to_add(source, request, notes)
            old_defaults = await cluster_settings.read_topic_defaults(self._store, source.manifest)
            topics = await Work(
                partial(
                    self._plan_topics, source, new_topics, settings, old_defaults, request, notes
                )
            )
            # The empty topics still exist, so the validation leaves out their names.
            admin, taken_names = self._controller.archive, {topic.name for topic in empty_topics}
            next_producer_id = source.manifest.next_producer_id
            free_topics = [topic for topic in topics if topic.name not in taken_names]
            await admin.restore_topics(free_topics, next_producer_id, validate_only=True)
            # New producer ids must begin above those that the old cluster has used.
            if request.topic is None or next_producer_id > state.next_producer_id:
                next_producer_id = range_start_after_restore(next_producer_id)
            if request.topic is None and self._outcomes is not None:
                await self._outcomes.prepare(source.manifest, notes, is_dry_run=request.is_dry_run)
            is_download = all(topic.is_download for topic in topics)
            is_member = await self._maintenance.is_member()
            is_drill = request.is_download and not (is_member or request.is_joining)
            if is_drill:
                notes.add("This cluster is not backed up. With --join, it would use this archive.")
            notes.add("Retention deletes nothing in these topics until 'ottla backup release'.")
            if not request.is_dry_run:
                if not is_drill:
                    await self._join_and_pin(source, is_download)
                await cluster_settings.apply(settings, self._controller)
                await delete_topics_if_all_empty(
                    empty_topics, state, self._controller, partial(self._check_empty, empty_topics)
                )
                await admin.restore_topics(topics, next_producer_id)
                logger.info("restoring %d topics from %s", len(topics), source.key)
            return await Work(
                partial(_build_plan_report, state, source, source_topics, topics, notes)
            )

    async def _choose_source(self, request: RestoreRequest) -> RestoreSource:
        """Return the point to restore from.

        A restore that has begun keeps its point, because the latest point may have changed since.
        """
        state = self._metadata.state
        if request.topic is None:
            # Only a restore of a whole cluster keeps the ids of its topics.
            begun = (
                restore
                for restore in state.restores.values()
                if restore.topic_id == restore.source_topic_id
            )
            restore = next(begun, None)
        else:
            restore = _restore_of(state, request.new_name or request.topic)
        if restore is not None and (request.point_name, request.timestamp_ms) == (None, None):
            with contextlib.suppress(MissingObject):  # the point has expired since
                source = await read_restore_source(self._store, restore.manifest_key)
                if request.cluster_id in (None, source.manifest.cluster_id):
                    return source
        return await choose_point(
            self._view, history_id(state) if state.archive_head else "", request
        )

    def _select_topics(
        self,
        state: ClusterState,
        source: RestoreSource,
        request: RestoreRequest,
        notes: OperatorNotes,
    ) -> dict[str, Topic]:
        """Return the topics to restore, by their new names. Raises TOPIC_ALREADY_EXISTS."""
        if request.topic is not None:
            name, topic = request.new_name or request.topic, source.topic(request.topic)
            restore = _restore_of(state, name)
            is_running = restore is not None and not restore.is_finished
            is_repeated = (
                is_running and topic and restore and restore.source_topic_id == topic.topic_id
            )
            if topic is None or (
                name in state.topic_ids
                and not (is_repeated and _is_restored_from(state, name, source))
            ):
                raise _topic_exists_error(name, is_restored=restore is not None)
            if not topic.is_backed_up:
                notes.add("{} was not backed up, so its last transactions may not be whole.", name)
            return {name: topic}
        note_topics_without_backup(source.manifest, notes)
        selected: dict[str, Topic] = {}
        for topic in paced(sorted(source.manifest.topics, key=lambda t: t.name in INTERNAL_TOPICS)):
            if topic.name == TRANSACTION_STATE_TOPIC:
                continue  # outcomes.py restores this topic
            if not topic.is_backed_up:
                continue
            if self._is_audit_topic(topic.name):
                notes.add(
                    "The audit topic is left out; restore it with --topic {} --as.", topic.name
                )
            else:
                selected[topic.name] = topic
        conflicts = []
        for existing in paced(state.topics.values()):
            is_restored = _is_restored_from(state, existing.name, source)
            if is_restored or self._is_audit_topic(existing.name):
                continue
            if existing.topic_id in state.restores:
                conflicts.append(existing.name)
            elif not existing.internal and existing.name in selected:
                state.check_not_mirrored(existing.topic_id)
                notes.add("These empty topics are replaced: {}.", existing.name)
            elif not existing.internal:
                notes.add(
                    "These topics are not in the point, and stay as they are: {}.", existing.name
                )
        if conflicts:
            raise _not_empty_error("topics", conflicts)
        return selected

    def _is_audit_topic(self, name: str) -> bool:
        return name in (AUDIT_TOPIC, self._host.audit_topic)

    async def _check_empty(self, topics: Sequence[TopicMetadata]) -> None:
        """Raise unless it is certain that none of the topics ever had a record."""
        state = self._metadata.state
        empty_ids = {topic.topic_id for topic in topics}
        question = RestoringQuestion(topic_ids=empty_ids, asks_groups=True)
        for broker_id in [*state.brokers] if empty_ids else ():
            if not state.brokers[broker_id].fenced:
                empty_ids.intersection_update(
                    (await self._query_broker(broker_id, question)).topic_ids
                )
        if names := [topic.name for topic in topics if topic.topic_id not in empty_ids]:
            raise _not_empty_error("topics", names)

    async def _check_no_committed_offsets(self, restored_topics: Iterable[str]) -> None:
        """Raise INVALID_REQUEST if a group in this cluster has committed offsets."""
        state = self._metadata.state
        if all(
            topic.internal or self._is_audit_topic(topic.name) for topic in state.topics.values()
        ):
            return  # no topic exists in which a group could have an offset
        broker_ids = [broker.broker_id for broker in state.brokers.values() if not broker.fenced]
        question = RestoringQuestion(asks_groups=True, restored_topics=[*restored_topics])
        responses = [await self._query_broker(broker_id, question) for broker_id in broker_ids]
        if group_ids := [shown(name) for response in responses for name in response.group_ids]:
            raise _not_empty_error("groups", group_ids)

    async def _settings_to_add(
        self, source: RestoreSource, request: RestoreRequest, notes: OperatorNotes
    ) -> ClusterState:
        """Return the point's users, ACLs, quotas and settings that this cluster lacks."""
        old_settings = await cluster_settings.read(self._store, source.manifest)
        state = self._metadata.state.copy()
        find_missing = partial(cluster_settings.missing_settings, operator=request.principal)
        new_settings = await Work(
            partial(find_missing, old_settings, state, _active_broker_count(state), notes)
        )
        if self._host.access_rules is None:
            if new_settings.acls:
                notes.add("The restored rights have no effect, since no authorizer is configured.")
        elif request.principal is not None:
            groups = state.groups_of(request.principal).union(request.groups)
            check = partial(cluster_settings.check_no_operator_lockout, groups=groups)
            await Work(
                partial(
                    check, state.acls, new_settings.acls, request.principal, self._host.access_rules
                )
            )
        return new_settings

    def _plan_topics(
        self,
        source: RestoreSource,
        topics: Mapping[str, Topic],
        settings: ClusterState,
        old_defaults: Mapping[str, str],
        request: RestoreRequest,
        notes: OperatorNotes,
    ) -> list[TopicToRestore]:
        state, rng = self._metadata.state, random.SystemRandom()
        cluster_wide = (layer.configs.get((BROKER, ALL_BROKERS), {}) for layer in (state, settings))
        defaults = dict(self._host.topic_defaults)
        for values in cluster_wide:
            defaults.update(topic_defaults(values))
        broker_count = _active_broker_count(state)
        factor_min = max(map(replication_factor_min, (state, settings)))
        return [
            plan_topic(
                topic,
                name=name,
                topic_id=topic.topic_id if request.topic is None else random_uuid(rng),
                manifest_key=source.key,
                is_download=request.is_download,
                broker_count=broker_count,
                defaults=defaults,
                old_defaults=old_defaults,
                factor_min=factor_min,
                notes=notes,
            )
            for name, topic in paced(topics.items())
        ]

    async def _join_and_pin(self, source: RestoreSource, is_download: bool) -> None:
        """Join the archive, and pin the point until the restore is finished.

        If the records stay in another cluster's objects, a second pin is written, which outlasts
        the restore.
        """
        await self._maintenance.join()
        own_id, source_id = history_id(self._metadata.state), source.manifest.cluster_id
        await pin(self._store, source.key, own_id, UNFINISHED_RESTORE_PIN_SUFFIX)
        # The point may have expired just before it was pinned.
        kept_keys = {
            point.manifest_key for point in await kept_restore_points(self._view, source_id)
        }
        kept_keys.update(restore.manifest_key for restore in self._metadata.state.restores.values())
        if source.key not in kept_keys:
            await self._unpin([source.key])
            raise ProtocolError(
                ErrorCode.RESOURCE_NOT_FOUND,
                f"the restore point of {time_text(source.point)} has just expired; choose another",
            )
        if source_id != own_id and not is_download:
            await pin(self._store, source.key, own_id)

    async def _unpin(self, manifest_keys: Iterable[str]) -> None:
        """Delete the pins of a restore. If the store refuses, a later sweep deletes them."""
        own_id = history_id(self._metadata.state)
        with contextlib.suppress(ArchiveError):
            await self._store.delete(
                [pin_key(key, own_id, UNFINISHED_RESTORE_PIN_SUFFIX) for key in manifest_keys]
            )

    # ---- calls between brokers

    async def serve(self, question: RestoringQuestion) -> bytes:
        """Respond to another broker's question about a restore.

        With `asks_groups`, return the groups that have offsets. With `topic_ids`, return the topics
        whose logs are built. With both, return the topics that are empty.
        """
        response = Restoring()
        if question.asks_groups and question.topic_ids:
            await self._controller.catch_up.wait(METADATA_CATCH_UP_MS)
            response.topic_ids.extend(
                await Work(partial(self._empty_topic_ids, question.topic_ids))
            )
        elif question.asks_groups:
            group_ids = await self._host.group_ids({*question.restored_topics})
            response.group_ids.extend(group_ids[: 10 * NAMES_MAX])
        elif not (self._outcomes and self._outcomes.delays_restore):
            response.topic_ids.extend(
                await Work(partial(self._topic_ids_with_logs, question.topic_ids))
            )
        return response.SerializeToString()

    def _empty_topic_ids(self, topic_ids: Iterable[Uuid]) -> list[Uuid]:
        def is_empty(partition: PartitionMetadata) -> bool:
            log = self._replicas.log_manager.get_log(partition.topic_id, partition.index)
            return partition.leader_id is not None and (log is None or not log.log_end_offset)

        topics = filter(
            None, map(self._metadata.state.topics.get, self._topic_ids_with_logs(topic_ids))
        )
        return [topic.topic_id for topic in topics if all(map(is_empty, paced(topic.partitions)))]

    def _topic_ids_with_logs(self, topic_ids: Iterable[Uuid]) -> list[Uuid]:
        """Return the topics among `topic_ids` whose electable replicas on this broker all have
        logs.
        """
        topics, logs = self._metadata.state.topics, self._replicas.log_manager
        return [
            topic.topic_id
            for topic in filter(None, map(topics.get, topic_ids))
            if all(
                self._node_id not in _electable_replicas(partition)
                or logs.get_log(partition.topic_id, partition.index)
                for partition in paced(topic.partitions)
            )
        ]

    async def _query_broker(self, broker_id: int, question: RestoringQuestion) -> Restoring:
        request = Request(restoring=question).SerializeToString()
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_SECONDS):
                if broker_id == self._node_id:
                    return Restoring.FromString(await self.serve(question))
                return Restoring.FromString(await self._links.call(broker_id, request))
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.REQUEST_TIMED_OUT, f"broker {broker_id} does not respond"
            ) from None

    # ---- steps 5 and 6

    async def run(self) -> None:
        """Build restored replicas and finish the restores, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._seeder.run())
            if self._outcomes is not None:
                group.create_task(self._outcomes.run())
                group.create_task(self.reservations.run())
            while True:
                self._changed.clear()
                for topic_id in self._seeder.progress.keys() - self._metadata.state.restores.keys():
                    del self._seeder.progress[topic_id]
                pause_ms, pause_ms_max = FINISH_POLL_MS_RANGE
                while restores := self._restores_to_finish():
                    try:
                        await self._finish(restores)
                    except (ProtocolError, ArchiveError) as error:
                        logger.info("the restores are not finished yet: %s", error)
                    await asyncio.sleep(pause_ms / 1000)
                    pause_ms = min(pause_ms + pause_ms // 4, pause_ms_max)
                await self._changed.wait()

    def _restores_to_finish(self) -> list[TopicRestore]:
        """Return the unfinished restores if this is the unfenced broker with the lowest id, and
        otherwise an empty list.
        """
        state = self._metadata.state
        unfenced = (broker.broker_id for broker in state.brokers.values() if not broker.fenced)
        if min(unfenced, default=None) != self._node_id:
            return []
        restores = state.restores.values()
        return [
            restore
            for restore in restores
            if not restore.is_finished and restore.topic_id in state.topics
        ]

    async def _finish(self, restores: list[TopicRestore]) -> None:
        """Finish the restores whose electable replicas are all built.

        A replica is electable if it is in the ISR, the ELR or the last known ELR. The restore does
        not wait for other replicas, because they must catch up with a leader before they can be
        elected.
        """
        state = self._metadata.state
        # Records that stay in the archive must first be listed in this cluster's own manifest.
        listed_restores = [
            restore
            for restore in restores
            if restore.is_download or self._view.topic(restore.topic_id)
        ]
        topic_ids_by_broker = await Work(
            partial(_electable_topics_by_broker, state, listed_restores)
        )
        ready_ids = {
            topic_id for topic_ids in topic_ids_by_broker.values() for topic_id in topic_ids
        }
        transactions = state.topic_named(TRANSACTION_STATE_TOPIC)
        cluster_restore_ids = ready_ids.intersection(
            restore.source_topic_id for restore in restores
        )
        for partition in transactions.partitions if transactions and cluster_restore_ids else ():
            if partition.leader_id is not None:  # this leader adds transactional ids
                topic_ids_by_broker.setdefault(partition.leader_id, set()).update(
                    cluster_restore_ids
                )
        for broker_id, topic_ids in topic_ids_by_broker.items():
            built_ids: Sequence[Uuid] = ()
            with contextlib.suppress(ProtocolError):
                built_ids = (
                    await self._query_broker(broker_id, RestoringQuestion(topic_ids=topic_ids))
                ).topic_ids
            ready_ids -= topic_ids.difference(built_ids)
        if not ready_ids:
            return
        await self._controller.archive.finish_restores(sorted(ready_ids))
        # Unpin the points that no unfinished restore needs.
        keys = {restore.manifest_key for restore in restores if restore.topic_id in ready_ids}
        keys -= {
            restore.manifest_key
            for restore in self._metadata.state.restores.values()
            if not restore.is_finished
        }
        if keys and await self._maintenance.is_member():
            await self._unpin(keys)


def _electable_replicas(partition: PartitionMetadata) -> tuple[int, ...]:
    return (*partition.isr, *partition.elr, *partition.last_known_elr)


def _electable_topics_by_broker(
    state: ClusterState, restores: list[TopicRestore]
) -> dict[int, set[Uuid]]:
    """Return, for each broker, the topics of which it has a replica that can be elected.

    Topics with a partition that has no leader are left out.
    """
    topic_ids_by_broker: dict[int, set[Uuid]] = {}
    for restore in restores:
        topic = state.topics.get(restore.topic_id)
        if topic is not None and all(
            partition.leader_id is not None for partition in topic.partitions
        ):
            for partition in paced(topic.partitions):
                for broker_id in _electable_replicas(partition):
                    topic_ids_by_broker.setdefault(broker_id, set()).add(topic.topic_id)
    return topic_ids_by_broker


def _active_broker_count(state: ClusterState) -> int:
    return sum(broker.active for broker in state.brokers.values())


def _restore_of(state: ClusterState, name: str) -> TopicRestore | None:
    topic_id = state.topic_ids.get(name)
    return None if topic_id is None else state.restores.get(topic_id)


def _is_restored_from(state: ClusterState, name: str, source: RestoreSource) -> bool:
    restore = _restore_of(state, name)
    return restore is not None and restore.manifest_key == source.key


def _topic_exists_error(name: str, *, is_restored: bool) -> ProtocolError:
    if is_restored:  # such as the repeat of a command that was interrupted
        message = (
            f"the topic '{name}' exists, and an earlier restore created it: see 'ottla backup "
            "status', or restore it again under another name with --as"
        )
    else:
        message = (
            f"the topic '{name}' exists: restore it under another name with --as, or "
            "delete it first"
        )
    return ProtocolError(ErrorCode.TOPIC_ALREADY_EXISTS, message)


def _check_request(request: RestoreRequest) -> None:
    name, fault = request.new_name if request.new_name is not None else request.topic, None
    if request.point_name is not None and request.timestamp_ms is not None:
        fault = "choose a restore point by its name or by a time, not both"
    elif request.new_name is not None and request.topic is None:
        fault = "a new name needs the topic that receives it"
    elif name in INTERNAL_TOPICS:
        fault = f"{name} is restored only with its whole cluster, or under another name"
    elif name == AUDIT_TOPIC:
        fault = f"only brokers write {name}: restore it under another name with --as"
    elif name is not None:
        fault = topic_name_fault(name)
    if fault is not None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)


def _not_empty_error(kind: str, names: list[str]) -> ProtocolError:
    return ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"a restore overwrites no records and no committed offsets, and this cluster has {kind}: "
        f"{join_names(sorted(names))}; stop their clients and delete them, start a new cluster, or "
        "restore single topics with --topic",
    )


def _build_plan_report(
    state: ClusterState,
    source: RestoreSource,
    sources: Mapping[str, Topic],
    new: list[TopicToRestore],
    notes: OperatorNotes,
) -> RestorePlan:
    """Return the plan to report. The topics in `sources` that are not in `new` exist already."""
    planned = {topic.name: (topic.replication_factor, topic.is_download) for topic in new}
    topics = []
    for name, topic in sources.items():
        if name not in planned and (restore := _restore_of(state, name)) is not None:
            planned[name] = state.topics[restore.topic_id].replication_factor, restore.is_download
        replication_factor, is_download = planned[name]
        topics.append(
            PlannedTopic(
                name=name,
                source_name=topic.name,
                partition_count=len(topic.partitions),
                replication_factor=replication_factor,
                records_bytes=sum(map(records_bytes, paced(topic.partitions))),
                is_download=is_download,
            )
        )
    return RestorePlan(
        cluster_id=source.manifest.cluster_id,
        generation=source.point.generation,
        timestamp_ms=source.point.timestamp_ms,
        point_name=source.point.name,
        topics=tuple(topics),
        notes=notes.sentences(),
    )
