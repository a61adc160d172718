"""Repacking removes the deleted records of the batch that contains a partition's start offset."""

import pytest
from crc32c import crc32c

from broker.archive.manifests.repacking import Repacker
from ottla.record.batch import iter_records, read_header
from ottla.record.build import build_batch
from storage.archive import layout
from storage.archive.manifests import read_bytes_at_location
from storage.generated.archive_pb2 import Location, Manifest
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop


@pytest.mark.parametrize("base_offset", [0, 1], ids=["deleted later", "deleted before the upload"])
@in_loop
async def test_a_deleted_record_leaves_a_batch_that_has_kept_records(base_offset: int) -> None:
    batch = bytes(build_batch([(None, b"secret", (), 9), (None, b"kept", (), 5)]))
    store, manifest, key = MemoryStore(), Manifest(cluster_id="c"), layout.data_key("c", 1, "a")
    store.objects[key] = batch
    manifest.topics.add().partitions.add(start_offset=1, end_offset=2).extents.add(
        base_offset=base_offset,
        end_offset=2,
        records_bytes=len(batch),
        max_timestamp=9,
        location=Location(key=key, size=len(batch), crc32c=crc32c(batch)),
    )
    repacker = Repacker(store)
    await repacker.survey(manifest)
    repacked = await repacker.repack(manifest, lambda: layout.data_key("c", 2, "a"), lambda: True)
    (extent,) = repacked.topics[0].partitions[0].extents
    data = await read_bytes_at_location(store, extent.location)
    records = [(each.offset, each.value) for each in iter_records(data, 0, read_header(data))]
    assert records == [(1, b"kept")]
    assert (extent.records_bytes, extent.max_timestamp) == (len(data), 5)
    await repacker.survey(repacked)
    assert not repacker.has_work
