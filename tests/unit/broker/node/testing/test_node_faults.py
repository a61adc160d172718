"""The disk and the network of a node that a test controls, and the guard of its channel."""

from __future__ import annotations

import asyncio
import errno
from types import SimpleNamespace

import pytest

from broker.node.testing.channel import serve_test_control
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.disk import FaultyDisk, full_disks
from broker.node.testing.network import install, partitions
from controller.active.fencing import make_refusal_probe, process_responds
from ottla.core.clock import SystemClock
from ottla.core.errors import ConfigError
from ottla.tools.local.ports import free_ports
from storage.vfs import OpenMode
from tests.support.in_loop import in_loop


@pytest.fixture
def node(tmp_path, monkeypatch):
    identity = SimpleNamespace(log_dirs=[str(tmp_path)], metadata_log_dir=str(tmp_path / "raft"))
    settings = SimpleNamespace(node_id=1, identity=identity)
    node = ControlledNode(SimpleNamespace(settings=settings, clock=SystemClock()), tmp_path)
    install(node, monkeypatch.setattr)
    return node


def test_a_full_disk_refuses_only_growth_and_only_in_log_directories(node, tmp_path):
    disk = node.state(FaultyDisk)
    file = disk.open(str(tmp_path / "segment"), OpenMode.CREATE)
    file.write(b"abc")
    full_disks(node, [{"node": 1}])
    for grow in (
        lambda: file.write(b"d"),
        lambda: file.pwrite(b"cd", 2),
        lambda: disk.mkdirs(str(tmp_path / "orders-0")),
    ):
        with pytest.raises(OSError) as raised:
            grow()
        assert raised.value.errno == errno.ENOSPC
    assert disk.free_bytes(str(tmp_path)) == 0
    file.pwrite(b"C", 2)
    disk.mkdirs(str(tmp_path / "raft"))
    disk.open(str(tmp_path / "raft" / "journal"), OpenMode.CREATE).write(b"vote")
    full_disks(node, [{"node": 2}])
    file.write(b"d")
    assert file.pread(9, 0) == b"abCd"


@in_loop
async def test_a_dial_across_a_partition_cannot_prove_that_a_node_is_dead(node):
    (port,) = free_ports(1)
    partitions(node, [{"sides": [[2], [1]], "ports": {"2": port}}])
    knock = asyncio.ensure_future(process_responds("127.0.0.1", port))
    assert not await make_refusal_probe(50)("127.0.0.1", port)
    assert not knock.done()
    partitions(node, [{"sides": [[2], [3]], "ports": {"2": port}}])
    assert await make_refusal_probe(30_000)("127.0.0.1", port)
    assert not await knock


@in_loop
async def test_a_node_refuses_a_folder_that_other_users_can_enter(node, tmp_path):
    tmp_path.chmod(0o750)
    with pytest.raises(ConfigError, match="mode 0700"):
        async with serve_test_control(node.parts, tmp_path):
            pass
    assert not list(tmp_path.iterdir())
