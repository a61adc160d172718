"""The controller distinguishes a disk that is not mounted from one that was replaced."""

import pytest

from controller.decisions.additions import ProposalContext, fill_in_registration
from controller.generated import metadata_pb2 as pb
from tests.support.controller.cluster_states import CLUSTER, Cluster

PATH = "/mnt/a/log"
ORIGINAL, UNMOUNTED = (1, PATH, "/mnt/a"), (2, PATH, "/")
OTHER_DISK = (3, "/mnt/b/log", "/mnt/b")
OFFLINE = (*OTHER_DISK, PATH)


def missing_after(*starts, level=30, used=()):
    """Each start has the number of a directory, its path, its mount point, and offline paths.

    The directories with the numbers in `used` have a mark.
    """
    cluster = Cluster(level=level)
    proposer = ProposalContext(
        None, None, None, None, registration_of=lambda one: cluster.state.brokers.get(one)
    )
    for number, path, mount_point, *offline_paths in starts:
        directory = pb.DirectoryReport(
            directory_id=bytes([number] * 16),
            path=path,
            mount_point=mount_point,
            broker_epoch=0 if number in used else None,
        )
        command = pb.RegisterBroker(
            broker_id=1,
            incarnation_id=cluster.index.to_bytes(16, "big"),
            cluster_id=CLUSTER,
            directories=[directory],
            offline_paths=offline_paths,
        )
        fill_in_registration(command, proposer)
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


HOST_DISK, HOST_FOLDER = (1, PATH, "/mnt/a/"), (2, PATH, "/mnt/a/.")


@pytest.mark.parametrize(
    "starts",
    [
        pytest.param([HOST_FOLDER], id="at once"),
        pytest.param([HOST_FOLDER, HOST_FOLDER], id="after a restart"),
        pytest.param([HOST_FOLDER, HOST_DISK, HOST_FOLDER], id="a second time"),
        pytest.param([OFFLINE, HOST_FOLDER], id="after the disk has failed"),
        pytest.param([UNMOUNTED], id="without a container"),
    ],
)
def test_a_volume_whose_disk_the_host_has_not_mounted_is_noted(starts):
    assert missing_after(HOST_DISK, *starts, level=31, used={1}) == ["/mnt/a/"]


@pytest.mark.parametrize(
    "starts",
    [
        pytest.param([HOST_DISK, (1, PATH, "/mnt/a/.")], id="it is moved to a subfolder"),
        pytest.param([HOST_DISK, HOST_FOLDER, (1, PATH, "/mnt/a/.")], id="it is restored later"),
        pytest.param([HOST_DISK, OFFLINE, (1, PATH, "/mnt/a/.")], id="a failed one is rescued"),
        pytest.param([HOST_DISK, (2, PATH, "/mnt/a/")], id="an empty disk replaces it"),
        pytest.param([(1, PATH, "/mnt/a/."), HOST_FOLDER], id="a subfolder replaces a subfolder"),
        pytest.param([(1, PATH, "/mnt/a/."), (2, PATH, "/mnt/a/")], id="a disk replaces a folder"),
        pytest.param([ORIGINAL, HOST_FOLDER], id="it is emptied during an upgrade"),
        pytest.param([HOST_DISK, (2, PATH, "/mnt/a")], id="it is emptied during a downgrade"),
        pytest.param([(1, PATH, "/"), HOST_FOLDER], id="it is added"),
        pytest.param(
            [HOST_DISK, HOST_FOLDER, (3, "/mnt/a/new", "/mnt/a/.")], id="log.dirs changes"
        ),
    ],
)
def test_a_volume_is_not_missing_if(starts):
    assert missing_after(*starts, level=31, used={1}) == []
