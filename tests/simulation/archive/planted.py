"""Planted faults in the order of upload, commit and deletion: SAFETY.md, rules 33 to 37."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from broker.archive.cuts import ConsistentCutReader
from broker.archive.manifests import coordinator
from broker.archive.manifests.coordinator import ArchiveCoordinator
from broker.archive.manifests.sweeping import Sweeper
from broker.archive.refill.refilling import ArchiveRefillManager
from broker.archive.remote import RemoteTier
from broker.archive.uploads import uploader
from broker.coordinators.transactions.commit_hold import CommitMarkerPause
from controller.decisions import archive_commands, commands
from storage.archive import layout
from storage.archive.packing import ObjectPacker
from storage.generated.archive_pb2 import Head, Manifest
from storage.log.retention import NO_ARCHIVE_CONSTRAINT
from tests.simulation.archive.settings import BACKED_UP, TIERED, ArchivePlan
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch
from tests.simulation.settings import Settings


def short_run(*faults: str, **plan: Any) -> Settings:
    """A small cluster with only these faults."""
    return Settings(
        controllers=1,
        topics=(BACKED_UP, TIERED),
        partitions=1,
        producers=("plain",),
        patience_s=(0.5,),
        trouble_s=4.0,
        restart_s=(0.05, 0.4),
        segment_bytes=1_024,
        leader_imbalance_check_ms=500,
        weights=dict.fromkeys(faults or ("connection reset",), 1.0),
        archive=replace(ArchivePlan(store_faults=(), transactions=0, local_bytes=1), **plan),
    )


def _upload_not_awaited() -> list[Patch]:
    async def finish(self: ObjectPacker) -> None:
        await self.end_object()
        upload, self._upload_task = self._upload_task, None
        if upload is not None:
            upload.add_done_callback(lambda done: done.cancelled() or done.exception())

    async def slow_put(self: ObjectPacker, *arguments: Any, real: Any = ObjectPacker._put) -> None:
        await asyncio.sleep(2)  # records take longer than the small objects that follow them
        await real(self, *arguments)

    return [(ObjectPacker, "finish", finish), (ObjectPacker, "_put", slow_put)]


def _manifest_stored_after_its_commit() -> list[Patch]:
    real = ArchiveCoordinator._commit

    async def commit(
        self: ArchiveCoordinator, key: str, manifest: Manifest, **options: Any
    ) -> None:
        await self._cluster.commit(manifest.generation, key)
        await real(self, key, manifest, **options)

    return [(ArchiveCoordinator, "_commit", commit)]


def _published_before_its_commit() -> list[Patch]:
    real = ArchiveCoordinator._commit

    async def commit(
        self: ArchiveCoordinator, key: str, manifest: Manifest, **options: Any
    ) -> None:
        head_key = layout.head_key(self._cluster.cluster_id, manifest.generation)
        await coordinator.write_message(self._store, head_key, Head(manifest_key=key))
        await real(self, key, manifest, **options)

    return [(ArchiveCoordinator, "_commit", commit)]


def _any_manifest_accepted() -> list[Patch]:
    def decide(state: Any, command: Any) -> Any:
        head = archive_commands.ArchiveHead(command.head.generation, command.head.manifest_key)
        return archive_commands.Decision(archive_commands.pb.Result(), [head])

    kind = replace(commands.COMMANDS["commit_manifest"], decide=decide)
    return [(commands, "COMMANDS", {**commands.COMMANDS, "commit_manifest": kind})]


def _retention_not_held() -> list[Patch]:
    return [(RemoteTier, "hold", lambda *_: NO_ARCHIVE_CONSTRAINT)]


def _deleted_before_the_commit() -> list[Patch]:
    """A leader trusts its own upload."""
    real_upload, real_hold = uploader.Uploader._upload_range, RemoteTier.hold
    ends: dict[Any, int] = {}

    async def upload(self: Any, log: Any, *arguments: Any) -> Any:
        uploaded = await real_upload(self, log, *arguments)
        ends[log] = uploaded.end_offset
        return uploaded

    def hold(self: RemoteTier, log: Any) -> Any:
        return type(NO_ARCHIVE_CONSTRAINT)(ends[log]) if log in ends else real_hold(self, log)

    return [(uploader.Uploader, "_upload_range", upload), (RemoteTier, "hold", hold)]


def _swept_before_the_commit() -> list[Patch]:
    real = ArchiveCoordinator._commit

    async def commit(
        self: ArchiveCoordinator, key: str, manifest: Manifest, **options: Any
    ) -> None:
        if self._view.manifest is not None:
            await self._store.delete(sorted(_keys(self._view.manifest) - _keys(manifest)))
        await real(self, key, manifest, **options)

    return [(ArchiveCoordinator, "_commit", commit)]


def _keys(manifest: Manifest) -> set[str]:
    partitions = [partition for topic in manifest.topics for partition in topic.partitions]
    return {extent.location.key for partition in partitions for extent in partition.extents}


def _sweep_ignores_points() -> list[Patch]:
    real = Sweeper.sweep

    async def sweep(self: Sweeper, key: str, manifest: Manifest, *more: Any) -> Any:
        return await real(self, key, Manifest(generation=manifest.generation), *more)

    return [(Sweeper, "sweep", sweep)]


def _sweep_deletes_uploads() -> list[Patch]:
    """It takes the objects of the next manifest for orphans."""
    real = Sweeper.sweep

    async def sweep(self: Sweeper, key: str, manifest: Manifest, *more: Any) -> Any:
        pruned = await real(self, key, manifest, *more)
        listed = [name async for name, _ in self._store.list(f"{self.history_id}/data/")]
        newer = [name for name in listed if (layout.generation_of(name) or 0) > manifest.generation]
        await self._store.delete(sorted(newer))
        return pruned

    return [(Sweeper, "sweep", sweep)]


def _commits_not_held() -> list[Patch]:
    def hold(self: CommitMarkerPause, token: object) -> Any:
        return asyncio.sleep(0, self._leader_epochs())

    return [
        (CommitMarkerPause, "hold", hold),
        (CommitMarkerPause, "release", lambda self, _: self._leader_epochs()),
    ]


def _later_commits_not_held() -> list[Patch]:
    return [(CommitMarkerPause, "is_held", lambda *_: False)]


def _failed_cut_accepted() -> list[Patch]:
    return [(ConsistentCutReader, "_check", lambda *_: None)]


def _leader_not_refilled() -> list[Patch]:
    return [(ArchiveRefillManager, "must_wait", lambda *_: False)]


_REPLICA = "44: an empty or shorter local log never shortens the archive"
_UPLOADED = "33: a manifest is committed after all that it names is stored, and published last"
_FORWARD = "34: a manifest is committed only in place of the one that it was made from"
_LOCAL = "35: no replica deletes what the committed manifest lacks"
_SWEPT = "36: an object is deleted only after the committed manifest and its points let it go"
_WHOLE = "37: a restore point has each transaction whole or not at all"

_CALM = short_run(backup_retention_ms=60_000)
_SLOW_STORE = short_run(store_faults=("store slow",), lag_ms_max=100)
_PAUSES = replace(
    short_run("pause of a broker", store_faults=("store slow",), lag_ms_max=100), lease_ms=600
)
_TRANSACTIONS = short_run("slow link", transactions=4, lag_ms_max=100)


def _planted(
    name: str,
    rule: str,
    broken: Callable[[], list[Patch]],
    settings: Settings,
    seeds: int = 10,
    known_seed: int = 0,
) -> Planted:
    return Planted(f"archive: {name}", rule, broken, seeds, lambda _: settings, known_seed)


ARCHIVE_PLANTED = (
    _planted("upload not awaited", _UPLOADED, _upload_not_awaited, _SLOW_STORE),
    _planted("manifest stored last", _UPLOADED, _manifest_stored_after_its_commit, _CALM),
    _planted("published too early", _UPLOADED, _published_before_its_commit, _CALM),
    _planted("any manifest accepted", _FORWARD, _any_manifest_accepted, _PAUSES, 10, 6),
    _planted("retention not held", _LOCAL, _retention_not_held, _SLOW_STORE),
    _planted("deleted before the commit", _LOCAL, _deleted_before_the_commit, _SLOW_STORE),
    _planted("swept before the commit", _SWEPT, _swept_before_the_commit, _CALM),
    _planted("sweep ignores points", _SWEPT, _sweep_ignores_points, _CALM),
    _planted("sweep deletes uploads", _SWEPT, _sweep_deletes_uploads, _SLOW_STORE, 10, 2),
    _planted("leader not refilled", _REPLICA, _leader_not_refilled, short_run(loses_disks=True)),
    _planted("commits not held", _WHOLE, _commits_not_held, _TRANSACTIONS, 20),
    _planted("later commits not held", _WHOLE, _later_commits_not_held, _TRANSACTIONS, 20, 2),
    _planted("failed cut accepted", _WHOLE, _failed_cut_accepted, _TRANSACTIONS, 40, 33),
)
