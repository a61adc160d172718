"""A full disk refuses the gap of an accepted loss, also across a restart (rule 66)."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path

import pytest

from ottla.core.errors import ProtocolError
from storage.vfs.real import OsFile
from tests.support.broker.replication_harness import Cluster, cluster_of, produce
from tests.support.waiting import async_wait_until

RESUME_OFFSET = 1_000


async def restart(cluster: Cluster) -> None:
    node = cluster.nodes[1]
    cluster.up.discard(1)
    await node.stop()
    await node.start()
    await node.manager.wait_until_open()
    cluster.elect(1)


def test_the_gap_is_written_once_there_is_space_and_no_record_precedes_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = OsFile.write

    def refuse_segments(file: OsFile, data: bytes) -> int:
        if file.path.endswith(".log"):
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(file, data)

    async def story() -> None:
        async with cluster_of(tmp_path, 1) as cluster:
            await cluster.create_topic((1,))
            node = cluster.nodes[1]
            node.logs.checkpoints.note_resume_offset(node.partition.usable_log.key, RESUME_OFFSET)
            monkeypatch.setattr(OsFile, "write", refuse_segments)
            for _ in range(2):
                await restart(cluster)
                with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
                    await produce(node.partition, b"too early", acks=1)
            monkeypatch.undo()
            node.logs.directories[0].free_space.retry_now()
            await async_wait_until(lambda: node.partition.high_watermark == RESUME_OFFSET)
            assert (await produce(node.partition, b"new")).base_offset == RESUME_OFFSET

    asyncio.run(story())
