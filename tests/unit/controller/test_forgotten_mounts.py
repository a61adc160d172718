"""The controller distinguishes a disk that is not mounted from one that was replaced."""

import pytest

from controller.generated import metadata_pb2 as pb
from tests.support.controller.cluster_states import CLUSTER, Cluster

PATH = "/mnt/a/log"
ORIGINAL, UNMOUNTED = (1, PATH, "/mnt/a"), (2, PATH, "/")


def missing_after(*starts, level=30):
    """Each start has the number of a directory, its path and its mount point."""
    cluster = Cluster(level=level)
    for number, path, mount_point in starts:
        directory = pb.DirectoryReport(
            directory_id=bytes([number] * 16), path=path, mount_point=mount_point
        )
        command = pb.RegisterBroker(
            broker_id=1,
            incarnation_id=cluster.index.to_bytes(16, "big"),
            cluster_id=CLUSTER,
            directories=[directory],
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


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason=(
        "After a start with an offline log directory, a missing mount of its disk is not noticed, "
        "and replicas are copied to the root file system."
    ),
)
def test_a_mount_point_is_remembered_while_its_directory_is_offline():
    only_the_other_disk = (3, "/mnt/b/log", "/mnt/b")
    assert missing_after(ORIGINAL, only_the_other_disk, UNMOUNTED, level=31) == ["/mnt/a"]
