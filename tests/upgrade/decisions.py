"""Whether two versions decide metadata commands alike.

The metadata log holds commands, and each controller decides them for itself. Voters that run
different versions therefore need the same decisions: otherwise their states part without a sign.
"""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message
from controller.metadata.state import Record
from controller.quorum.applied import AppliedState
from controller.quorum.library import REGULAR
from controller.quorum.raft_log import RaftLog
from controller.quorum.raft_log_format import scan
from controller.quorum.snapshot import load_snapshot
from storage.vfs.interface import read_file
from storage.vfs.real import OsVfs
from tests.upgrade.decide import COMMAND, FRAME, LENGTH, SNAPSHOT

SCRIPT = Path(__file__).with_name("decide.py")


class Commands:
    """Commands for both versions, in the order of the log. A `StateMachine` of the quorum too."""

    def __init__(self) -> None:
        self.frames: list[tuple[bytes, int, bytes]] = []

    def restore(self, data: bytes) -> None:
        """Go on from this snapshot; an empty one begins anew."""
        self.frames.append((SNAPSHOT, 0, data))

    def apply(self, index: int, term: int, command: bytes) -> bytes:
        self.frames.append((COMMAND, index, command))
        return b""

    def snapshot(self) -> bytes:
        return b""


def logged(metadata: Path) -> Commands:
    """What is committed in the log of a voter, which may be running."""
    found = Commands()
    state = AppliedState(found)
    vfs = OsVfs()
    with tempfile.TemporaryDirectory(prefix="ottla-decisions-") as folder:
        shutil.copytree(metadata, folder, dirs_exist_ok=True)
        header = scan(read_file(vfs, f"{folder}/journal")).header
        raft_log = RaftLog.open(vfs, folder, header.node_id, header.directory_id)
        applied = 0
        if loaded := load_snapshot(vfs, folder):
            state.restore(loaded[0])
            applied = loaded[0].index
        for entry, index, term in raft_log[:]:
            if applied < index <= raft_log.getRaftCommitIndex() and entry[:1] == REGULAR:
                state.apply(index, term, entry[1:])
        raft_log.close()
    return found


def differences(commands: Commands, older: Path, newer: Path) -> list[str]:
    """Commands from which two programs make different records."""
    before, after = _decided(commands, older), _decided(commands, newer)
    sent = [(index, data) for kind, index, data in commands.frames if kind == COMMAND]
    assert len(sent) == len(before) == len(after)
    return [
        f"{pb.Command.FromString(data)} at {index}: {one}, and now {other}"
        for (index, data), one, other in zip(sent, before, after, strict=True)
        if one != other
    ]


def _decided(commands: Commands, program: Path) -> Sequence[list[Record]]:
    """For each command the records that a program makes of it."""
    frames = [FRAME.pack(kind, at, len(data)) + data for kind, at, data in commands.frames]
    command = [program.with_name("python"), "-I", SCRIPT]
    done = subprocess.run(command, input=b"".join(frames), capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
    found, position = [], 0
    while position < len(done.stdout):
        (length,) = LENGTH.unpack_from(done.stdout, position)
        position += LENGTH.size + length
        message = pb.Snapshot.FromString(done.stdout[position - length : position])
        found.append([record_from_message(record) for record in message.records])
    return found
