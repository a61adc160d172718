"""The controller distinguishes a disk that is not mounted from one that was replaced."""

import pytest

from controller.generated import metadata_pb2 as pb
from tests.support.controller.cluster_states import CLUSTER, Cluster

PATH = "/mnt/a/log"
ORIGINAL, UNMOUNTED = (1, PATH, "/mnt/a"), (2, PATH, "/")
OTHER_DISK = (3, "/mnt/b/log", "/mnt/b")
OFFLINE = (*OTHER_DISK, PATH)


def missing_after(*starts, level=30):
    """Each start has the number of a directory, its path, its mount point, and offline paths."""
    cluster = Cluster(level=level)
    for number, path, mount_point, *offline_paths in starts:
        directory = pb.DirectoryReport(
            directory_id=bytes([number] * 16), path=path, mount_point=mount_point
        )
        command = pb.RegisterBroker(
            broker_id=1,
            incarnation_id=cluster.index.to_bytes(16, "big"),
            cluster_id=CLUSTER,
            directories=[directory],
            offline_paths=offline_paths,
        )
        assert not cluster.do(register_broker=command).error_code
    return [one.mount_point for one in cluster.state.brokers[1].mounts if one.is_missing]


@pytest.mark.parametrize("restarts", [1, 2])
def test_a_new_directory_below_an_empty_mount_point_is_noted(restarts):
    assert missing_after(ORIGINAL, *[UNMOUNTED] * restarts) == ["/mnt/a"]


@pytest.mark.parametrize(
    "starts",
    [
        pytest.param([(2, PATH, "/mnt/a")], id="the disk is replaced"),
        pytest.param([(2, PATH, PATH)], id="the new disk is mounted further down"),
        pytest.param([(1, PATH, "/")], id="the directory was copied"),
        pytest.param([UNMOUNTED, ORIGINAL], id="the disk is mounted again"),
        pytest.param([UNMOUNTED, (2, "/srv/log", "/")], id="the operator does without the disk"),
    ],
)
def test_nothing_is_missing_if(starts):
    assert missing_after(ORIGINAL, *starts) == []


def test_below_level_30_nothing_is_stored():
    assert missing_after(ORIGINAL, UNMOUNTED, level=29) == []


@pytest.mark.parametrize("restarts", [1, 2])
def test_a_mount_point_is_remembered_while_its_directory_is_offline(restarts):
    assert missing_after(ORIGINAL, *[OFFLINE] * restarts, UNMOUNTED, level=31) == ["/mnt/a"]


@pytest.mark.parametrize(
    "starts",
    [
        pytest.param([ORIGINAL], id="the disk is repaired"),
        pytest.param([(2, PATH, "/mnt/a")], id="the disk is replaced"),
        pytest.param([OTHER_DISK, UNMOUNTED], id="the path had left log.dirs"),
    ],
)
def test_nothing_is_missing_after_an_offline_directory_if(starts):
    assert missing_after(ORIGINAL, OFFLINE, *starts, level=31) == []


def test_below_level_31_an_offline_directory_is_forgotten():
    assert missing_after(ORIGINAL, OFFLINE, UNMOUNTED, level=30) == []
