"""Which clusters may write to an archive. All functions may raise ArchiveError."""

from __future__ import annotations

from controller.state import ClusterState
from storage.archive import layout
from storage.archive.manifests import cluster_ids, write_message
from storage.archive.store import ArchiveError, Store
from storage.generated.archive_pb2 import Manifest, Member, Pin


class ForeignArchive(ArchiveError):
    """The archive belongs to other clusters."""

    remedy = (
        "in a drill that is intended; otherwise give each cluster its own ottla.archive.url, or "
        "restore an empty one from the archive with 'ottla restore'"
    )


class SharedClusterId(ForeignArchive):
    """Another cluster has written to the archive under this cluster's id."""

    remedy = (
        "to restore, start an empty cluster with a new cluster.id ('ottla-server "
        "--new-cluster-id'); otherwise give this cluster its own ottla.archive.url"
    )


def check_own(store: Store, state: ClusterState, latest: Manifest) -> None:
    """Raise SharedClusterId if `latest`, a manifest with this cluster's id, is another cluster's.

    People copy settings files, so the id proves nothing. Metadata that was recovered from a copy
    older than the first manifest still has some of its topics, whose ids are random.
    """
    if state.archive_head is None and not any(t.topic_id in state.topics for t in latest.topics):
        raise SharedClusterId(
            f"the archive {store.url} belongs to another cluster with the same cluster.id, "
            f"{latest.cluster_id}"
        )


async def join(store: Store, cluster_id: str, timestamp_ms: int, *, is_restore: bool) -> None:
    """Become a member, unless this cluster is one. Only a restore joins another's archive.

    Two clusters that join an empty archive at once both succeed. That is safe, since each writes
    and deletes only below its own id.
    """
    members = await cluster_ids(store)
    if cluster_id in members:
        return
    if members and not is_restore:
        raise ForeignArchive(
            f"the archive {store.url} belongs to cluster {', '.join(members[:3])}, and this is "
            f"cluster {cluster_id}"
        )
    member = Member(cluster_id=cluster_id, joined_timestamp_ms=timestamp_ms)
    await write_message(store, layout.member_key(cluster_id), member)


async def pin(store: Store, manifest_key: str, name: str) -> None:
    """Make the cluster that wrote a manifest keep it, with all that it names."""
    owner_id = manifest_key.partition("/")[0]
    await write_message(store, layout.pins_prefix(owner_id) + name, Pin(manifest_key=manifest_key))
