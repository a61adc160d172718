"""The accepted moves between a broker's log directories, and their file `pending-moves`.

A move is stored in the directory that its log leaves. It can therefore be cancelled whatever
happens to the target disk. The file is replaced as a whole:

    crc32c of the following lines, in hex
    TOPIC PARTITION TOPIC-ID TARGET-DIRECTORY-ID      one line for each move, with the ids in hex

A line is valid only while the log's folder is still in the file's directory, so the end of a move
needs no write. The file is kept even if it lists no move. If a start finds an unfinished copy that
the file does not list, it then knows that this move was cancelled, and does not resume it. Releases
before 0.7.0 ignore the file.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from crc32c import crc32c

from ottla.core.identifiers import Uuid
from storage import names
from storage.ballast import retry_freeing_ballast
from storage.directories.directory import LogDirectory
from storage.directories.folders import PartitionFolders
from storage.errors import DISK_FULL_ERRNOS, is_resource_shortage
from storage.manager.open_logs import PartitionKey
from storage.vfs import OpenMode, Vfs, replace_file

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PendingMove:
    """The move of a log from the directory `source` to the directory `target`."""

    topic: str
    topic_id: Uuid
    partition: int
    source: LogDirectory
    target: LogDirectory

    @property
    def key(self) -> PartitionKey:
        return self.topic_id, self.partition

    @property
    def name(self) -> str:
        return names.folder_name(self.topic, self.partition)


class PendingMoves:
    """The moves that are running or waiting for their turn.

    A change applies at once, and is durable after the next `save`. Only `save` and
    `is_still_in_source_directory` may run in worker threads.
    """

    def __init__(
        self, directories: Sequence[LogDirectory], folders: PartitionFolders, vfs: Vfs
    ) -> None:
        self._directories = directories
        self._folders = folders
        self._vfs = vfs
        self._moves: dict[PartitionKey, PendingMove] = {}
        self._stored: dict[LogDirectory, Mapping[PartitionKey, PendingMove]] = {}
        """The content of each directory's file, if the directory has a valid one."""
        self._unsaved: set[LogDirectory] = set()
        self._save_lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._moves)

    def all(self) -> list[PendingMove]:
        return [*self._moves.values()]

    def get(self, key: PartitionKey) -> PendingMove | None:
        return self._moves.get(key)

    def put(self, move: PendingMove) -> None:
        """Add a move, or replace the move of the same log."""
        if self._moves.get(move.key) != move:
            self.remove(move.key)
            self._moves[move.key] = move
            self._unsaved.add(move.source)

    def remove(self, key: PartitionKey) -> None:
        """Forget a log's move, if it has one."""
        if (move := self._moves.pop(key, None)) is not None:
            self._unsaved.add(move.source)

    def is_still_in_source_directory(self, move: PendingMove) -> bool:
        """Whether the log's folder is still in the directory that it is to leave. Blocks."""
        try:
            return self._folders.topic_id(move.source, move.topic, move.partition) == move.topic_id
        except OSError:
            return True  # opening the log reports the error

    # ---- the files

    @property
    def needs_save(self) -> bool:
        return bool(self._unsaved)

    def stored_target_directory(self, key: PartitionKey) -> LogDirectory | None:
        """Return the directory to which the files say that a log moves, or None."""
        stored = (moves[key] for moves in [*self._stored.values()] if key in moves)
        return next((move.target for move in stored), None)

    def save(self) -> None:
        """Write the files whose moves have changed. Blocks.

        If a disk is full, the next call tries again. Any other error takes its directory offline.
        """
        with self._save_lock:
            for directory in self._directories:
                if directory in self._unsaved:
                    self._unsaved.discard(directory)  # first, so that a concurrent change is kept
                    if not directory.offline:
                        self._write(directory)

    def _write(self, directory: LogDirectory) -> None:
        moves = {move.key: move for move in self.all() if move.source is directory}
        lines = "".join(
            f"{move.topic} {move.partition} {move.topic_id.hex()} "
            f"{move.target.directory_id.hex()}\n"
            for move in moves.values()
        ).encode()
        path = os.path.join(directory.path, names.PENDING_MOVES_FILE)
        write = partial(replace_file, self._vfs, path, b"%08x\n%b" % (crc32c(lines), lines))
        try:
            retry_freeing_ballast(
                self._vfs, directory.path, write
            )  # a move may be what frees the disk
        except OSError as error:
            if error.errno in DISK_FULL_ERRNOS or is_resource_shortage(error):
                logger.warning("%s was not written: %s", path, error)
                self._unsaved.add(directory)
            else:
                directory.fail(error)
        else:
            self._stored[directory] = moves

    def load(self, interrupted: Sequence[PendingMove]) -> None:
        """Read the files at the start of the broker. Blocks.

        `interrupted` are the moves whose unfinished copies were found. Such a move is resumed only
        if the file in its source directory is missing or damaged.
        """
        for directory in self._directories:
            try:
                if not directory.offline:
                    self._read(directory)
            except OSError as error:
                directory.fail(error)
        for move in interrupted:
            if move.source not in self._stored:
                self.put(move)

    def _read(self, directory: LogDirectory) -> None:
        path = os.path.join(directory.path, names.PENDING_MOVES_FILE)
        if not self._vfs.exists(path):
            return
        with closing(self._vfs.open(path, OpenMode.READ)) as file:
            checksum, _, lines = file.pread(file.size(), 0).partition(b"\n")
        if checksum != b"%08x" % crc32c(lines):
            logger.warning("%s is damaged: request the moves out of that directory again", path)
            return
        targets = {other.directory_id.hex(): other for other in self._directories}
        stored: dict[PartitionKey, PendingMove] = {}
        for topic, partition, topic_id, target_id in map(str.split, lines.decode().splitlines()):
            if (target := targets.get(target_id)) is None:
                logger.warning(
                    "the move of %s-%s has ended: its target directory is missing or offline",
                    topic,
                    partition,
                )
                self._unsaved.add(directory)
                continue
            move = PendingMove(topic, bytes.fromhex(topic_id), int(partition), directory, target)
            stored[move.key] = move
            if self.is_still_in_source_directory(move):
                self._moves[move.key] = move
            else:
                self._unsaved.add(directory)
        self._stored[directory] = stored
