"""Applies committed entries to the controller's state machine and to the set of voters.

It also keeps the parts of a command whose last part is not applied yet.
"""

from __future__ import annotations

import logging

from controller.quorum.commands import Command, CommandAssembler
from controller.quorum.journal import Entry
from controller.quorum.metadata_log import StateMachine
from controller.quorum.snapshot import Snapshot
from controller.quorum.voter_set import VoterSet
from ottla.core.errors import ConfigError, DecodeError

_log = logging.getLogger(__name__)


class AppliedState:
    """Committed entries change this state through `apply` alone. `apply` returns errors instead of
    raising them, because an exception ends the voter. Only a ConfigError of the state machine ends
    the voter on purpose: this node cannot apply the entries that follow."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._assembler = CommandAssembler()
        self.voters: tuple[int, VoterSet] | None = None
        """The last applied set of voters and the index of its entry; None while the founders are
        the voters."""

    def apply(self, index: int, term: int, entry: bytes) -> bytes | Exception:
        """Apply an entry, and return the result of the command that it completes.

        Returns empty bytes if the entry completes no command. Returns the exception if the entry
        cannot be read, or if the state machine raises against its contract. The entry counts as
        applied in every case.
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
        """The finalized level of metadata.version, as in `StateMachine.level`."""
        return self._machine.level

    @property
    def purge_index(self) -> int:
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
