"""Computes the plan of a restore from the archive alone, for a cluster that is not started yet."""

from __future__ import annotations

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.notes import OperatorNotes
from broker.archive.points import cluster_settings
from broker.archive.points.point_choice import choose_point
from broker.archive.restore.restore_plan import note_topics_without_backup, plan_topic
from broker.archive.restore.seeding import records_bytes
from broker.archive.view import CommittedManifestCache
from controller.metadata.state import ClusterState
from controller.metadata.topic_policy import replication_factor_min
from ottla.protocol.calls.backup import PlannedTopic, RestorePlan, RestoreRequest
from storage.archive.points import select_cluster_ids
from storage.archive.store import Store


async def preview(store: Store, request: RestoreRequest, broker_count: int) -> RestorePlan:
    """Return the plan of a restore: the point, and its topics with default settings.

    Raises the same errors as `choose_point`.
    """
    await select_cluster_ids(store, request.cluster_id)  # reports a wrong id in more detail
    source = await choose_point(CommittedManifestCache(store, lambda: None), "", request)
    notes, topics = OperatorNotes(), []
    old_defaults = await cluster_settings.read_topic_defaults(store, source.manifest)
    settings = ClusterState()
    if request.topic is None:
        note_topics_without_backup(source.manifest, notes)
        old_settings = await cluster_settings.read(store, source.manifest)
        settings = cluster_settings.missing_settings(old_settings, settings, broker_count, notes)
    for topic in source.manifest.topics:
        is_part = topic.is_backed_up and topic.name != TRANSACTION_STATE_TOPIC
        if topic.name == request.topic or (request.topic is None and is_part):
            new = plan_topic(
                topic,
                name=request.new_name or topic.name,
                topic_id=topic.topic_id,
                manifest_key=source.key,
                is_download=request.is_download,
                broker_count=broker_count,
                defaults={},
                old_defaults=old_defaults,
                factor_min=replication_factor_min(settings),
                notes=notes,
            )
            topics.append(
                PlannedTopic(
                    name=new.name,
                    source_name=topic.name,
                    partition_count=new.partition_count,
                    replication_factor=new.replication_factor,
                    records_bytes=sum(map(records_bytes, topic.partitions)),
                    is_download=new.is_download,
                )
            )
    return RestorePlan(
        cluster_id=source.manifest.cluster_id,
        generation=source.point.generation,
        timestamp_ms=source.point.timestamp_ms,
        point_name=source.point.name,
        topics=tuple(topics),
        notes=(*source.notes, *notes.sentences()),
    )
