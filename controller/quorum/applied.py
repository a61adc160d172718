"""Applies committed entries to the controller's state machine and to the set of voters.

The entries come from the controllers' Raft log. A *command* is a change of the cluster's metadata.
A large command is split over several entries (commands.py), so this module buffers its parts until
the last one is applied.
"""

from __future__ import annotations

import logging

from controller.quorum.commands import Command, CommandAssembler
from controller.quorum.metadata_log import StateMachine
from controller.quorum.raft_log import Entry
from controller.quorum.snapshot import Snapshot
from controller.quorum.voter_set import VoterSet
from ottla.core.errors import ConfigError, DecodeError

_log = logging.getLogger(__name__)


class AppliedState:
    """The state that results from all applied entries: the metadata and the set of voters.

    `apply` returns errors instead of raising them, because an exception would stop this
    controller's Raft thread. Only a ConfigError of the state machine is raised, and on purpose:
    it means that this node cannot apply the entries that follow.
    """

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._assembler = CommandAssembler()
        self.voters: tuple[int, VoterSet] | None = None
        """The index and the content of the last applied entry with a set of voters.

        It is None if there was none, so that the voters with which the cluster was formatted still
        apply.
        """

    def apply(self, index: int, term: int, entry: bytes) -> bytes | Exception:
        """Apply an entry, and return the result of the command that it completes.

        Returns empty bytes if the entry completes no command. Returns the exception if the entry
        cannot be read, or if the state machine raises, which it is not supposed to do. The entry
        counts as applied in every case.
        """
        try:
            completed = self._assembler.feed(index, term, entry)
        except DecodeError as error:
            _log.critical("entry %d cannot be read and is skipped: %s", index, error)
            return error
        match completed:
            case None:
                return b""
            case VoterSet():
                self.voters = (index, completed)
                return b""
            case Command(data):
                try:
                    return self._machine.apply(index, term, data)
                except ConfigError:
                    raise
                except Exception as error:
                    _log.critical("the state machine raised at entry %d", index, exc_info=True)
                    return error

    @property
    def level(self) -> int:
        """The `metadata.version` that the cluster has finalized."""
        return self._machine.level

    @property
    def purge_index(self) -> int:
        """The index up to which the log may contain a deleted secret, as in
        `StateMachine.purge_index`.
        """
        return self._machine.purge_index

    def snapshot(self, previous: Entry, last: Entry) -> Snapshot:
        """Return a snapshot of the state after `last`, the last applied entry."""
        assembler = self._assembler
        partial = CommandAssembler(
            assembler.term,
            assembler.next_index,
            assembler.part_count,
            assembler.parts,
            assembler.received_count,
        )
        return Snapshot(previous, last, partial, self.voters, self._machine.snapshot())

    def restore(self, snapshot: Snapshot) -> None:
        assembler = snapshot.partial
        self._assembler = CommandAssembler(
            assembler.term,
            assembler.next_index,
            assembler.part_count,
            assembler.parts,
            assembler.received_count,
        )
        self.voters = snapshot.voters
        self._machine.restore(snapshot.state)
