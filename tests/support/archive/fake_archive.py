"""A broker's archive that only notes what it is asked to change."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from broker.archive.manifests.sweeping import PruneResult
from broker.archive.service import Status
from controller.metadata.state import TopicRestore
from ottla.protocol.calls.backup import PlannedTopic, RestorePlan, RestoreRequest, TopicProgress
from storage.archive import layout
from storage.archive.manifests import write_message
from storage.generated.archive_pb2 import Head, Manifest, Member, RestorePoint
from tests.support.archive.memory_store import MemoryStore
from tests.support.controller.cluster_states import CLUSTER, Cluster

START_MS = 1_700_000_000_123


class FakeArchive:
    """It becomes the archive, the metadata and the controller of `services`."""

    def __init__(self, services: Any) -> None:
        self.cluster = Cluster(1)
        self.store = MemoryStore()
        self.settings = SimpleNamespace(lag_ms_max=60_000, backup_retention_ms=7 * 86_400_000)
        self.view = SimpleNamespace(
            manifest=Manifest(cluster_id=CLUSTER), is_current=True, error=None, refusal=None
        )
        self.restorer = self.maintenance = self
        self.changes: list[Any] = []
        self.requests: list[RestoreRequest] = []
        self.reports: list[TopicProgress] = []
        """What the next calls of `progress` return, one each."""
        self.troubles: list[str] = []
        services.archive = self
        services.metadata.state = self.cluster.state
        catch_up = SimpleNamespace(wait=lambda _: asyncio.sleep(0))
        services.controller = SimpleNamespace(archive=self, catch_up=catch_up)

    def add_point(self, *names: str) -> None:
        manifest = self.view.manifest
        for name in names:
            manifest.generation += 1
            timestamp_ms = START_MS + 1000 * manifest.generation
            manifest.points.add(
                generation=manifest.generation, timestamp_ms=timestamp_ms, name=name
            )

        async def write() -> None:
            key = layout.manifest_key(CLUSTER, manifest.generation, "a")
            await write_message(self.store, layout.cluster_member_key(CLUSTER), Member())
            await write_message(self.store, key, manifest)
            await write_message(self.store, layout.head_key(CLUSTER, 1), Head(manifest_key=key))

        asyncio.run(write())

    def restored(self, name: str, *, is_finished: bool = True) -> bytes:
        topic_id = self.cluster.topic(name, [1]).topic_id
        self.cluster.state.replay(TopicRestore(topic_id, "m", topic_id, True, is_finished))
        return topic_id

    def status(self) -> Status:
        return Status(True, 0, None)

    def problems(self) -> list[str]:
        return self.troubles

    def progress(self) -> list[TopicProgress]:
        return [self.reports.pop(0)] if self.reports else []

    async def create_point(self, name: str) -> RestorePoint:
        self.changes.append(("create", name))
        return RestorePoint(
            generation=99, timestamp_ms=START_MS, name=name, manifest_key=f"{CLUSTER}/m"
        )

    async def forget_point(self, name: str) -> None:
        self.changes.append(("forget", name))

    async def prune(self, *, is_hurried: bool) -> PruneResult:
        self.changes.append("prune now" if is_hurried else "prune")
        return PruneResult(3, 0)

    async def retire(self, cluster_id: str, *, is_trial: bool) -> None:
        if not is_trial:
            self.changes.append(("retire", cluster_id))

    async def retirement_losses(self, cluster_id: str) -> list[str]:
        return [f"Only {cluster_id} has orders."]

    async def undelete(self, subject: str, *, is_trial: bool) -> str:
        if not is_trial:
            self.changes.append(("undelete", subject))
        return "It is kept."

    async def take_over(self, *, is_trial: bool) -> list[str]:
        if not is_trial:
            self.changes.append("take over")
        return ["This cluster backs up under a new id."]

    async def repair(self, *, is_trial: bool) -> list[str]:
        if not is_trial:
            self.changes.append("repair")
        return ["orders-0 loses the offsets 0 to 9."]

    async def release(self, topic_ids: list[bytes]) -> None:
        self.changes.append(("release", topic_ids))

    async def restore(self, request: RestoreRequest) -> RestorePlan:
        self.requests.append(request)
        if not request.is_dry_run:
            self.changes.append("restore")
        topic = PlannedTopic(
            name=request.new_name or "orders",
            source_name="orders",
            partition_count=2,
            replication_factor=1,
            records_bytes=5000,
            is_download=True,
        )
        return RestorePlan(
            cluster_id=CLUSTER,
            generation=1,
            timestamp_ms=START_MS,
            point_name="",
            topics=(topic,),
            notes=("A note.",),
        )
