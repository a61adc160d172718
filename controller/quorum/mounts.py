"""Remembers where the disks of the other voters are mounted (SAFETY.md, rule 21).

A controller that starts before its disk is mounted finds an empty metadata folder. So does a
controller whose disk was replaced, but only that one may replace the old voter in the Raft quorum.

To tell the two apart, each voter reports its folder and the folder's mount point in the handshake.
If the folder `/data/metadata` was on the mount point `/data` before and is on `/` now, the disk is
not mounted. A replaced disk would be mounted at `/data` again. In a container, the mount point
stays, but shows a subfolder instead of a whole file system (storage/vfs/mount_points.py).

The file `voter.mounts` keeps these reports across a restart of all controllers, when a missing
mount is most likely. It is a JSON object by node id. If it is lost or damaged, the next handshakes
fill it again.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

from controller.generated import raft_pb2
from controller.partitions.missing_directories import is_parent_mount_point
from controller.quorum.voter_set import VOTERS_MAX
from ottla.core.identifiers import Uuid
from storage.vfs import Vfs, read_file, replace_file
from storage.vfs.mount_points import has_become_subfolder, mount_point_path

FILE_NAME: Final = "voter.mounts"
REMEMBERED_FOLDERS_MAX: Final = 4 * VOTERS_MAX


@dataclass(frozen=True, slots=True)
class _VoterFolder:
    directory_id: str
    """The directory id as hexadecimal text."""
    host: str
    path: str
    mount_point: str


class VoterMounts:
    """The folders of the other voters. Any thread may call `note` and `missing`."""

    def __init__(self, vfs: Vfs, folder: str) -> None:
        """Load the stored reports from the metadata folder `folder`. Blocks on the disk."""
        self._vfs = vfs
        self._path = f"{folder}/{FILE_NAME}"
        try:
            stored = json.loads(read_file(vfs, self._path))
            self._folders = {
                int(node_id): _VoterFolder(**{name: str(value) for name, value in fields.items()})
                for node_id, fields in stored.items()
            }
        except OSError, ValueError, TypeError, AttributeError:
            self._folders = {}
        self._saved_folders = self._folders.copy()

    def note(self, hello: raft_pb2.Hello) -> None:
        """Remember the folder of a node whose call was accepted."""
        if hello.mount_point:
            self._folders.pop(hello.sender_id, None)
            self._folders[hello.sender_id] = _VoterFolder(
                hello.directory_id.hex(), hello.internal.host, hello.folder, hello.mount_point
            )

    def missing(self, hello: raft_pb2.Hello, voter_directory_id: Uuid | None) -> str:
        """Return the mount point at which the caller's disk is not mounted, or an empty string.

        `voter_directory_id` is the directory id of the voter with the caller's node id. A caller on
        another machine or with another path counts as a deliberate replacement, whatever is mounted
        there.
        """
        remembered = self._folders.get(hello.sender_id)
        if (
            remembered is None
            or voter_directory_id is None
            or voter_directory_id == hello.directory_id
        ):
            return ""
        reported = (voter_directory_id.hex(), hello.internal.host, hello.folder)
        if (remembered.directory_id, remembered.host, remembered.path) != reported:
            return ""
        now, earlier = hello.mount_point, remembered.mount_point
        is_missing = is_parent_mount_point(now, earlier) or has_become_subfolder(now, earlier)
        return mount_point_path(earlier) if is_missing else ""

    def save(self) -> None:
        """Write the file if a folder has changed. Blocks. Raises the OSError of the disk."""
        folders = dict([*self._folders.copy().items()][-REMEMBERED_FOLDERS_MAX:])
        if folders != self._saved_folders:
            stored = {node_id: asdict(folder) for node_id, folder in folders.items()}
            replace_file(self._vfs, self._path, json.dumps(stored).encode())
            self._saved_folders = folders
