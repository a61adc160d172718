"""The state of a replica whose log is not in use, and its transitions. No I/O.

A replica whose log is in use, or only waits to be opened, has no state. *Known* means that the
metadata lists the replica as offline, so it is neither in sync nor eligible.

    state       entered when                        left when                    for
    SUSPECT     the log may lack records            known                        in use, same log
    DIVERGED    the leader lacks its records        known, another broker leads  RENAMED
                                                    known, nobody leads          in use, same log
    DAMAGED     the log is readable but not whole   as DIVERGED
    UNREADABLE  the log cannot be opened or used    known, another broker leads  RENAMED
                                                    known, nobody leads          LEADERLESS
    LEADERLESS                                      another broker leads         UNREADABLE
                                                    an operator elects it        GIVEN_UP
    GIVEN_UP                                        its turn in the queue        RENAMED
    RENAMED     the folder is set aside             an empty log has opened      in use
    NO_SEED     a restore has built no folder       an empty log has opened      in use
"""

from __future__ import annotations

from enum import Enum, auto

from controller.metadata.state import PartitionMetadata
from storage.names import DAMAGED_ENDING, DIVERGED_ENDING


class LogState(Enum):
    """What must happen before a replica has a log again. The module has the transitions."""

    SUSPECT = auto()
    DIVERGED = auto()
    DAMAGED = auto()
    UNREADABLE = auto()
    LEADERLESS = auto()
    GIVEN_UP = auto()
    RENAMED = auto()
    NO_SEED = auto()

    @property
    def is_readable(self) -> bool:
        """Whether the old log is still open, so that it can be used if nobody else can lead."""
        return self in (LogState.SUSPECT, LogState.DIVERGED, LogState.DAMAGED)

    @property
    def has_old_folder(self) -> bool:
        return self not in (LogState.RENAMED, LogState.NO_SEED)

    def ending(self, *, is_unmatched: bool) -> str:
        """Return the suffix that the folder gets when it is set aside.

        The damaged log of an unmatched replica may have records that the leader lacks, so it counts
        as diverged.
        """
        return DIVERGED_ENDING if self is LogState.DIVERGED or is_unmatched else DAMAGED_ENDING


class Action(Enum):
    WAIT = auto()
    REOPEN = auto()
    """Use the old log again."""
    REPLACE = auto()
    """Set the folder aside, and start an empty log."""


def state_after(state: LogState, node_id: int, partition: PartitionMetadata) -> LogState:
    """Return the state of broker `node_id`'s replica after a change of the metadata."""
    if state is LogState.LEADERLESS and partition.leader_id == node_id:
        return LogState.GIVEN_UP
    is_waiting = state in (LogState.UNREADABLE, LogState.LEADERLESS)
    if is_waiting and node_id in partition.offline_replicas:
        return LogState.LEADERLESS if partition.leader_id is None else LogState.UNREADABLE
    return state


def decide_action(state: LogState, node_id: int, partition: PartitionMetadata) -> Action:
    """Decide what to do with the old folder of broker `node_id`'s replica.

    A replacement starts empty, so it must not be elected by accident. Replacing is safe once the
    controller knows of the damage and another broker leads, or an operator has accepted the loss.
    """
    if state is LogState.GIVEN_UP:
        return Action.REPLACE
    if node_id not in partition.offline_replicas or not state.has_old_folder:
        return Action.WAIT
    if partition.leader_id is not None and state is not LogState.SUSPECT:
        return Action.REPLACE
    return Action.REOPEN if state.is_readable else Action.WAIT
