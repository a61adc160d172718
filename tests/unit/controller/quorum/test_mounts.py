"""The other voters distinguish a disk that is not mounted from one that was replaced."""

import pytest

from controller.generated.raft_pb2 import Hello
from controller.quorum.mounts import FILE_NAME, VoterMounts
from storage.vfs import replace_file
from tests.support.storage.memory_vfs import MemoryVfs

DISK, NEW_DISK = b"a" * 16, b"b" * 16


def hello(directory_id=NEW_DISK, folder="/mnt/a/q", mount_point="/", host="three"):
    return Hello(
        sender_id=3,
        directory_id=directory_id,
        folder=folder,
        mount_point=mount_point,
        internal={"host": host},
    )


@pytest.fixture
def vfs():
    """Return a disk on which an earlier process has stored the mount point of voter 3."""
    vfs = MemoryVfs()
    vfs.mkdirs("/q")
    mounts = VoterMounts(vfs, "/q")
    mounts.note(hello(DISK, mount_point="/mnt/a"))
    mounts.save()
    return vfs


def test_a_missing_mount_is_noticed_after_a_restart(vfs):
    assert VoterMounts(vfs, "/q").missing(hello(), DISK) == "/mnt/a"


@pytest.mark.parametrize(
    ("caller", "voter_directory_id"),
    [
        pytest.param(hello(mount_point="/mnt/a"), DISK, id="the disk or volume is replaced"),
        pytest.param(hello(mount_point="/mnt/a/q"), DISK, id="a disk is mounted further down"),
        pytest.param(hello(folder="/srv/q"), DISK, id="the folder has another path"),
        pytest.param(hello(host="four"), DISK, id="the machine is replaced"),
        pytest.param(hello(DISK), DISK, id="the folder was copied"),
        pytest.param(hello(), b"c" * 16, id="another disk has become the voter"),
        pytest.param(hello(folder="", mount_point=""), DISK, id="an earlier release calls"),
    ],
)
def test_nothing_is_missing_if(vfs, caller, voter_directory_id):
    assert VoterMounts(vfs, "/q").missing(caller, voter_directory_id) == ""


@pytest.mark.parametrize("content", [b"\xff", b"[]", b'{"3": 1}', b'{"3": {"path": "/"}}'])
def test_a_damaged_file_is_ignored(vfs, content):
    replace_file(vfs, f"/q/{FILE_NAME}", content)
    assert VoterMounts(vfs, "/q").missing(hello(), DISK) == ""


@pytest.mark.parametrize(
    ("earlier", "now", "missing"),
    [
        ("/mnt/a/", "/mnt/a/.", "/mnt/a"),
        ("/mnt/a/", "/mnt/a/", ""),
        ("/mnt/a/.", "/mnt/a/.", ""),
        ("/mnt/a", "/mnt/a/.", ""),
    ],
)
def test_a_volume_is_missing_only_if_a_subfolder_replaces_a_whole_disk(vfs, earlier, now, missing):
    mounts = VoterMounts(vfs, "/q")
    mounts.note(hello(DISK, mount_point=earlier))
    assert mounts.missing(hello(mount_point=now), DISK) == missing
    assert mounts.missing(hello(DISK, mount_point=now), DISK) == ""
