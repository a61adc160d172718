from dataclasses import replace

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.control.missing_mounts import MissingMounts
from controller.metadata.state import DirectoryMount
from storage.directories.directory import LogDirectory, StopState
from tests.support.controller.cluster_states import Cluster
from tests.support.storage.memory_vfs import MemoryVfs


@pytest.mark.parametrize("has_logs", [False, True])
def test_a_directory_without_its_disk_goes_offline_unless_it_has_logs(has_logs):
    vfs, cache, cluster = MemoryVfs(), MetadataCache(), Cluster(1)
    vfs.mkdirs("/a/log/orders-0" if has_logs else "/a/log")
    vfs.mkdirs("/b/log")
    directories = [LogDirectory(path, b"d" * 16, StopState.CLEAN) for path in ("/a/log", "/b/log")]
    mounts = MissingMounts(1, cache)
    mounts.find_empty_directories(vfs, directories)
    mounts.check(cluster.epoch(1))
    assert not mounts.checked.is_set()

    stored = (DirectoryMount("/a/log", "/a", is_missing=True), DirectoryMount("/b/log", "/b"))
    cluster.state.brokers[1] = replace(cluster.state.brokers[1], mounts=stored)
    cache.install(cluster.state, 1, 1)
    assert mounts.checked.is_set()
    assert [directory.offline for directory in directories] == [not has_logs, False]
    (problem,) = mounts.problems()
    assert ("move /a/log elsewhere" in problem.remedy) == has_logs
