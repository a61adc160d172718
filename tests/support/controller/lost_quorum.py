"""What the disks of stopped nodes contain after a quorum is lost, for the tests of recoveries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from broker.node.recovery.inventory import BrokerDiskInventory, FoundLog
from broker.node.recovery.metadata_copy import MetadataCopy
from ottla.core.identifiers import Uuid
from ottla.record.batch import patch_offset_and_epoch
from storage import names
from storage.directories import marks
from storage.vfs import replace_file
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.support.storage.disk import batch
from tests.support.storage.memory_vfs import MemoryVfs


def copy_of(cluster: Cluster) -> MetadataCopy:
    return MetadataCopy.of(cluster.state, cluster.index, timestamp_ms=0)


def found(topic_id: Uuid, topic: str = "t", partition: int = 0, **fields: Any) -> FoundLog:
    """A log in use with records, unless `fields` say otherwise."""
    return FoundLog(
        topic_id, topic, partition, **{"is_stray": False, "has_records": True, **fields}
    )


def inventory(
    node_id: int, logs: Sequence[FoundLog] = (), *copies: MetadataCopy, **fields: Any
) -> BrokerDiskInventory:
    """The inventory of a broker of `Cluster`, with the directory that it has there."""
    directory_ids = fields.pop("directory_ids", (bytes([node_id] * 16),))
    fields.setdefault("broker_epoch", 1000)
    return BrokerDiskInventory(CLUSTER, node_id, directory_ids, tuple(logs), copies, **fields)


def log_directory(vfs: MemoryVfs, path: str, node_id: int = 1) -> None:
    vfs.mkdirs(path)
    marks.write_meta_properties(
        vfs, path, marks.MetaProperties(CLUSTER, node_id, bytes([node_id] * 16))
    )
    vfs.fsync_dir("/")


def write_log(
    vfs: MemoryVfs, folder: str, topic_id: Uuid, *leader_epochs: int, producer_id: int = -1
) -> None:
    """A log with a batch for each of `leader_epochs`."""
    vfs.mkdirs(folder)
    identity = marks.partition_metadata_text(topic_id)
    replace_file(vfs, f"{folder}/{names.PARTITION_METADATA}", identity)
    content = bytearray()
    for offset, leader_epoch in enumerate(leader_epochs):
        one = memoryview(bytearray(batch(producer_id=producer_id, sequence=offset)))
        patch_offset_and_epoch(one, 0, base_offset=offset, leader_epoch=leader_epoch)
        content += one
    replace_file(vfs, f"{folder}/{names.segment_name(0)}{names.LOG_SUFFIX}", content)


def stray(topic: str, partition: int, number: int = 0) -> str:
    return names.retired_folder_name(
        topic, partition, bytes([number] * 16), names.STRAY_FOLDER_SUFFIX
    )
