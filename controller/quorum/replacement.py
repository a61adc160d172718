"""Reads and rewrites the metadata folder of a stopped controller, for `ottla recover`.

That command builds a new Raft quorum after a majority of the controllers is lost. A folder has a
snapshot, a Raft log, and a *mark* with the node id and directory id.

The new content is a snapshot whose last two entries are no-ops of one term, and a Raft log with
these entries. A leader writes only one no-op per term. Such a pair therefore identifies a recovered
folder that has not been used since.

The files are first copied to `before-recovery.N` inside the folder, and not beside it, because the
folder may be a mount point. They are then replaced in this order: snapshot, Raft log, mark. After a
crash between two steps, the set of voters in the new snapshot does not contain the old mark's
directory id. The voter then does not lead, and `read_voter_metadata` still reads the folder, so
that the recovery can be repeated.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from typing import Final

from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState
from controller.quorum import library, raft_log, snapshot
from controller.quorum.applied import AppliedState
from controller.quorum.bootstrap import (
    MARK_FILE_NAME,
    MarkState,
    VoterMark,
    mark_version,
    write_mark,
)
from controller.quorum.commands import CommandAssembler
from controller.quorum.raft_log import Entry, RaftLog
from controller.quorum.raft_log_format import Header
from controller.quorum.snapshot import Snapshot, load_snapshot, write_snapshot
from controller.quorum.voter_set import VoterSet
from controller.state_machine import MetadataStateMachine
from ottla.core.errors import ConfigError
from storage.vfs import Vfs, read_file, replace_file

BACKUP_FOLDER_PREFIX: Final = "before-recovery."


@dataclass(frozen=True, slots=True)
class StoredVoterMetadata:
    """The metadata in the folder of a voter, and the highest term and index that it has seen."""

    state: ClusterState
    offset: int
    """The log index of the last command that changed `state`."""
    term: int
    index: int


def read_voter_metadata(vfs: Vfs, folder: str) -> StoredVoterMetadata | None:
    """Apply the whole log of a stopped voter in memory. Returns None if the folder has no metadata.

    Entries that the voter does not know to be committed are applied too, since the lost voters may
    have committed them. If the folder was recovered and has not been used since, the result has the
    metadata from the backup before that recovery. Only the offset of that metadata can be compared
    with the offset of a broker's copy.

    No file is changed. Raises ConfigError if a file is damaged or a newer release wrote it.
    """
    stored, is_unused = _read_folder(vfs, folder)
    if stored is None or not is_unused:
        return stored
    for backup in reversed(_backup_folders(vfs, folder)):
        try:
            earlier, is_unused = _read_folder(vfs, backup)
        except ConfigError:
            break
        if earlier is None or not earlier.state.brokers:
            break
        if not is_unused:
            return replace(stored, state=earlier.state, offset=earlier.offset)
    return stored


def _read_folder(vfs: Vfs, folder: str) -> tuple[StoredVoterMetadata | None, bool]:
    """Return the metadata in a folder, and whether nothing has happened since a recovery
    wrote it.
    """
    machine = MetadataStateMachine()
    applied = AppliedState(machine)
    term, entries = 0, list[Entry]()
    if vfs.exists(f"{folder}/{raft_log.FILE_NAME}"):
        term, entries = RaftLog.read(vfs, folder)
    index, is_unused = 1, False
    if (loaded := load_snapshot(vfs, folder)) is not None:
        latest_snapshot = loaded[0]
        applied.restore(latest_snapshot)
        index, term = latest_snapshot.index, max(term, latest_snapshot.term)
        is_unused = latest_snapshot.entries == _no_op_entries(
            latest_snapshot.index, latest_snapshot.term
        )
        if entries and entries[0][1] <= index and latest_snapshot.last not in entries:
            entries = []  # a snapshot from the leader was about to replace these entries
    # An entry is a tuple (command, index, term).
    if entries and entries[0][1] > index:
        raise ConfigError(f"{folder} lacks the entries before {entries[0][1]}")
    for command, entry_index, entry_term in entries:
        if entry_index > index:
            index, is_unused = entry_index, False
            if command[:1] == library.REGULAR:
                applied.apply(index, entry_term, command[1:])
    state, offset = decode_snapshot(machine.snapshot())
    return (
        StoredVoterMetadata(state, offset, term, index) if state.cluster_id else None
    ), is_unused


def back_up_files(vfs: Vfs, folder: str) -> str | None:
    """Copy the files of a voter to a new folder inside `folder`, and return its path.

    Returns None if there are no files.
    """
    names = (MARK_FILE_NAME, raft_log.FILE_NAME, snapshot.FILE_NAME)
    existing = [name for name in names if vfs.exists(f"{folder}/{name}")]
    if not existing:
        return None
    unfinished = f"{folder}/{BACKUP_FOLDER_PREFIX}tmp"
    vfs.mkdirs(unfinished)
    for name in existing:
        replace_file(vfs, f"{unfinished}/{name}", read_file(vfs, f"{folder}/{name}"))
    number = max(map(_backup_number, _backup_folders(vfs, folder)), default=0) + 1
    backup = f"{folder}/{BACKUP_FOLDER_PREFIX}{number}"
    vfs.rename(unfinished, backup)
    vfs.fsync_dir(folder)
    return backup


def write_voter_files(
    vfs: Vfs,
    folder: str,
    node_id: int,
    voters: VoterSet,
    state: ClusterState,
    *,
    term: int,
    index: int,
) -> None:
    """Write the files of voter `node_id` in `voters` to `folder`, with `state` committed at
    `index`.
    """
    directory_id = voters.voters[node_id].directory_id
    assert directory_id is not None
    previous, last = _no_op_entries(index, term)
    content = Snapshot(
        previous, last, CommandAssembler(), (index, voters), encode_snapshot(state, index)
    )
    write_snapshot(vfs, folder, content.encode())
    RaftLog.write(vfs, folder, Header(node_id, directory_id, 0), content.entries)
    version = mark_version(finalized_level(state))
    mark = VoterMark(state.cluster_id, node_id, (), directory_id, MarkState.STARTED, version)
    write_mark(vfs, folder, mark)
    vfs.fsync_dir(os.path.dirname(folder) or ".")


def _no_op_entries(index: int, term: int) -> list[Entry]:
    return [(library.NO_OP, index - 1, term), (library.NO_OP, index, term)]


def _backup_folders(vfs: Vfs, folder: str) -> list[str]:
    """Return the folders with the files of earlier recoveries, oldest first."""
    backups = [
        f"{folder}/{name}"
        for name in vfs.listdir(folder)
        if name.startswith(BACKUP_FOLDER_PREFIX)
        and name.removeprefix(BACKUP_FOLDER_PREFIX).isdecimal()
    ]
    return sorted(backups, key=_backup_number)


def _backup_number(backup: str) -> int:
    return int(backup.rpartition(".")[2])
