"""Decides which cluster may write where in an archive. All functions may raise ArchiveError.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. A
*history* is the chain of manifests that one cluster writes under one key prefix. Its id is the id
of its cluster, with a suffix if another history has already used that id. A *head* is a small
object that publishes the key of a committed manifest, so that other clusters can find the manifest.
People copy settings files and disks, so a matching id does not prove ownership. A cluster owns a
history only while the history's highest head points to the manifest that the cluster's own metadata
has committed. Otherwise one of these errors is raised:

    the archive's head is         because                                   error
    there, and ours is not        a new cluster has the same cluster.id     SharedClusterId
    higher, or another manifest   our disks are a clone, or rolled back     DivergedHistory
    lower, without our manifest   the archive is an older copy              ArchiveBehindCluster
    deleted, with its member      another cluster has retired this one      RetiredHistory

A *member* object registers a history in the archive. A *pin* is an object by which one cluster
stops another from deleting a manifest and its objects. In a *take-over*, a cluster that may not
continue its history begins a new history in the same archive.

A manifest's *generation* is its sequence number. To *retire* a history is to delete the restore
points of a cluster that is gone.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import ClassVar, Final, NamedTuple

from google.protobuf.message import Message

from controller.metadata.state import ArchiveHead, ClusterState
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, Step, command_step, manual_step, remedy_text
from storage.archive import layout
from storage.archive.manifests import (
    cluster_ids,
    latest_manifest,
    newest_head_generation,
    read_message,
    write_message,
)
from storage.archive.store import ArchiveError, DamagedObject, MissingObject, Store
from storage.generated.archive_pb2 import Head, Manifest, Member, Pin

UNFINISHED_RESTORE_PIN_SUFFIX: Final = "-seeding"
"""The suffix in the name of a pin that lasts only until its restore is finished."""


def _take_over_steps(condition: str, *, loses_records: bool = False) -> list[Step]:
    """Return the remedy steps for `ottla backup take-over`, which apply under `condition`.

    With `loses_records`, the first step previews the loss.
    """
    words = ("backup", "take-over")
    if not loses_records:
        return [command_step("run {}", *words, "--execute").only_if(condition)]
    return [
        inspection_step("{} lists the tiered records that are lost", *words).only_if(condition),
        command_step("accept that with {}", *words, "--execute", loses_records=True),
    ]


USE_OWN_ARCHIVE_STEP: Final = manual_step(
    Action.CHANGE_SETTINGS, "give it its own ottla.archive.url"
)
STEPS_AFTER_DOWNLOAD: Final = (
    manual_step(Action.WAIT, "that is intended after a restore with --download"),
    *_take_over_steps("to back this cluster up once its topics serve"),
    USE_OWN_ARCHIVE_STEP.only_if("otherwise"),
)


class ArchiveOwnershipError(ArchiveError):
    """The cluster must not write to the archive until an operator decides."""

    steps: ClassVar[tuple[Step, ...]] = ()
    """The remedy that is shown to the operator."""

    @property
    def remedy(self) -> str:
        return remedy_text(self.steps)


class ForeignArchive(ArchiveOwnershipError):
    """The archive belongs to other clusters."""

    steps: ClassVar[tuple[Step, ...]] = (
        manual_step(Action.WAIT, "in a drill that is intended"),
        command_step("run {}", "restore").only_if(
            "if this cluster is empty and replaces the other one"
        ),
        *_take_over_steps("to back this cluster up beside the other one"),
        USE_OWN_ARCHIVE_STEP.only_if("otherwise"),
    )


class SharedClusterId(ForeignArchive):
    """Another cluster has written to the archive under this cluster's id."""


class DivergedHistory(ForeignArchive):
    """The archive has a manifest of this history that this cluster has not committed."""

    steps = (
        *_take_over_steps("to keep this cluster's state and back it up"),
        manual_step(Action.INVESTIGATE, "restore the archive into an empty cluster").only_if(
            "to return to the archive's state"
        ),
    )


class RetiredHistory(ForeignArchive):
    """Another cluster has retired this one for good."""

    steps = (
        manual_step(Action.STOP_NODE, "stop this cluster if it is replaced"),
        *_take_over_steps("to back it up again", loses_records=True),
    )


class ArchiveBehindCluster(ArchiveOwnershipError, DamagedObject):
    """The archive ends before the committed manifest."""

    steps = (
        manual_step(
            Action.REPAIR_ARCHIVE,
            "set ottla.archive.url to the current archive, or copy the rest of it",
        ),
        *_take_over_steps("if that is lost", loses_records=True),
    )


class PinInfo(NamedTuple):
    """A pin in the archive.

    `owner_id` is the history whose manifest is pinned, and `name` begins with the id of the history
    that wrote the pin.
    """

    key: str
    owner_id: str
    name: str

    def reader(self, history_ids: Iterable[str]) -> str | None:
        """Return the id in `history_ids` of the history that wrote the pin, or None."""
        return next(
            (candidate for candidate in history_ids if f"{self.name}-".startswith(f"{candidate}-")),
            None,
        )


def history_id(state: ClusterState) -> str:
    """Return the id of the history that this cluster writes."""
    head = state.archive_head
    return state.cluster_id if head is None else layout.cluster_id_of_key(head.manifest_key)


async def is_highest_head(store: Store, head: ArchiveHead) -> bool:
    """Return whether a head is published and has no successor, without listing the store."""
    owner_id = layout.cluster_id_of_key(head.manifest_key)
    return (
        await _read_head_manifest_key(store, owner_id, head.generation + 1) is None
        and await _read_head_manifest_key(store, owner_id, head.generation) == head.manifest_key
    )


async def check_owner(store: Store, cluster_id: str, head: ArchiveHead | None) -> bool:
    """Check that a cluster whose metadata has `head` may write to the archive, and raise if not.

    Returns whether the head is also published in the archive. If another manifest is committed
    during the call, the error may be wrong, so the caller must check that `head` is still current.
    """
    own_id = cluster_id if head is None else layout.cluster_id_of_key(head.manifest_key)
    members = await cluster_ids(store)
    if members and own_id not in members:
        if head is not None and (successor_id := await _retired_by(store, own_id)):
            raise RetiredHistory(
                f"this cluster, {own_id}, was retired with 'ottla backup retire': cluster "
                f"{successor_id} has deleted its restore points in {store.url}"
            )
        raise ForeignArchive(
            f"the archive {store.url} belongs to cluster {', '.join(members[:3])}, and this is "
            f"cluster {own_id}"
        )
    if head is None:
        if await _has_history(store, own_id):
            raise SharedClusterId(
                f"the archive {store.url} belongs to another cluster with the same cluster.id, "
                f"{own_id}"
            )
        return False
    highest = await newest_head_generation(store, own_id)
    expected_key, published_key = (
        head.manifest_key,
        await _read_head_manifest_key(store, own_id, highest),
    )
    # The committed manifest is not published yet, or the archive is an older copy.
    if highest < head.generation:
        try:
            manifest = await read_message(store, Manifest, head.manifest_key)
        except MissingObject:
            if not highest:
                raise
            cause = f"is missing: the archive is an older copy, which ends at manifest {highest}"
            raise ArchiveBehindCluster(head.manifest_key, cause) from None
        expected_key = manifest.previous_key if highest == head.generation - 1 else ""
    if highest > head.generation or (
        expected_key and published_key and published_key != expected_key
    ):
        raise DivergedHistory(
            f"the archive {store.url} has manifest {highest} of cluster {own_id}, which this "
            "cluster has not committed: it was rolled back, or a copy of its disks has run"
        )
    return published_key == head.manifest_key


async def _read_head_manifest_key(store: Store, owner_id: str, generation: int) -> str | None:
    """Return the key of the manifest that a head points to.

    Returns None if the head is missing, and an empty string if it is damaged.
    """
    try:
        return (await read_message(store, Head, layout.head_key(owner_id, generation))).manifest_key
    except DamagedObject as error:
        return None if isinstance(error, MissingObject) else ""


async def _has_history(store: Store, owner_id: str) -> bool:
    """Return whether a manifest was committed under this id, even if all heads are lost."""
    if await newest_head_generation(store, owner_id):
        return True
    return any(
        [(layout.generation_of(key) or 0) > 1 async for key, _ in store.list(f"{owner_id}/")]
    )


async def is_history_id_used(store: Store, cluster_id: str) -> bool:
    """Return whether a history has had this id.

    If that history is retired, the sweeps of its successor delete all objects under the id.
    """
    return bool(await _retired_by(store, cluster_id)) or await _has_history(store, cluster_id)


async def _retired_by(store: Store, cluster_id: str) -> str | None:
    """Return the id of the history that has retired `cluster_id`, or None."""
    for member in await cluster_ids(store):
        _, latest = await latest_manifest(store, member) or ("", Manifest())
        if cluster_id in latest.retired_cluster_ids:
            return member
    return None


async def join(store: Store, own_id: str, timestamp_ms: int) -> None:
    """Make this history a member of the archive, unless it is a member already."""
    member = Member(cluster_id=own_id, joined_timestamp_ms=timestamp_ms)
    await _write_unless_intact(store, layout.cluster_member_key(own_id), member)


def pin_key(manifest_key: str, reader_id: str, suffix: str = "") -> str:
    prefix = layout.pins_prefix(layout.cluster_id_of_key(manifest_key))
    return f"{prefix}{reader_id}-{manifest_key.rpartition('/')[2]}{suffix}"


async def pin(store: Store, manifest_key: str, reader_id: str, suffix: str = "") -> None:
    """Write a pin, so that the history that wrote the manifest keeps it and all its objects for the
    history `reader_id`.
    """
    key = pin_key(manifest_key, reader_id, suffix)
    await _write_unless_intact(store, key, Pin(manifest_key=manifest_key))


async def list_pins(store: Store, owner_ids: Iterable[str]) -> list[PinInfo]:
    return sorted(
        [
            PinInfo(key, owner_id, key.rpartition("/")[2])
            for owner_id in owner_ids
            async for key, _ in store.list(layout.pins_prefix(owner_id))
        ]
    )


async def _write_unless_intact(store: Store, key: str, message: Message) -> None:
    """Write an object unless it exists intact, because a locked bucket refuses to
    replace objects.
    """
    with contextlib.suppress(DamagedObject):
        await read_message(store, type(message), key)
        return
    await write_message(store, key, message)
