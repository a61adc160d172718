"""What a node tells of itself; that it starts, serves and stops is tested with real processes."""

from __future__ import annotations

import errno

from broker.server.broker import _broker_identity
from ottla.core.clock import ManualClock
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.manager.manager import LogManager
from tests.support.broker.node_settings import CLUSTER_ID, node_settings
from tests.support.storage.memory_vfs import MemoryVfs


def test_it_registers_with_the_directories_that_work() -> None:
    vfs = MemoryVfs()
    vfs.fail("mkdirs", errno.EIO, path="/broken")
    logs = LogManager.open(
        ["/broken", "/sound"],
        cluster_id=CLUSTER_ID,
        node_id=1,
        clock=ManualClock(),
        vfs=vfs,
        checkpoints=Checkpoints(MemoryStore()),
    )
    identity = _broker_identity(node_settings(), logs)
    assert [directory.directory_id for directory in identity.directories] == [
        logs.directories[1].directory_id
    ]
