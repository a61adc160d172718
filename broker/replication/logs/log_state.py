"""The states through which a replica with a damaged or doubtful log returns to service. No I/O.

A replica whose log is in use, or only waits to be opened, has no state. In the table, *known* means
that the controller has recorded the replica as offline, so that it is not in the ISR and cannot be
elected. The last column is the next state. A folder is *set aside* when it is renamed out of use
but kept. GIVEN_UP means that an operator has accepted the loss of the records, and that the log
waits in the queue of logs to open.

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
from storage.names import DAMAGED_FOLDER_SUFFIX, DIVERGED_FOLDER_SUFFIX


class UnusableLogState(Enum):
    """What must happen before a replica has a log again. See the module's table."""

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
        return self in (
            UnusableLogState.SUSPECT,
            UnusableLogState.DIVERGED,
            UnusableLogState.DAMAGED,
        )

    @property
    def has_old_folder(self) -> bool:
        return self not in (UnusableLogState.RENAMED, UnusableLogState.NO_SEED)

    def ending(self, *, is_unmatched: bool) -> str:
        """Return the suffix that the folder gets when it is set aside.

        `is_unmatched` means that the replica has not been in sync since an election that may have
        lost records. Its log may then have records that the leader lacks, so it gets the suffix of
        a diverged log.
        """
        return (
            DIVERGED_FOLDER_SUFFIX
            if self is UnusableLogState.DIVERGED or is_unmatched
            else DAMAGED_FOLDER_SUFFIX
        )


class Action(Enum):
    WAIT = auto()
    REOPEN = auto()
    """Use the old log again."""
    REPLACE = auto()
    """Set the folder aside, and start an empty log."""


def state_after_metadata_change(
    state: UnusableLogState, node_id: int, partition: PartitionMetadata
) -> UnusableLogState:
    """Return the state of broker `node_id`'s replica after a change of the metadata."""
    if state is UnusableLogState.LEADERLESS and partition.leader_id == node_id:
        return UnusableLogState.GIVEN_UP
    is_waiting = state in (UnusableLogState.UNREADABLE, UnusableLogState.LEADERLESS)
    if is_waiting and node_id in partition.offline_replicas:
        return (
            UnusableLogState.LEADERLESS
            if partition.leader_id is None
            else UnusableLogState.UNREADABLE
        )
    return state


def decide_action(state: UnusableLogState, node_id: int, partition: PartitionMetadata) -> Action:
    """Decide what to do with the old folder of broker `node_id`'s replica.

    A replacement starts empty, so it must not be elected by accident. Replacing is safe once the
    controller knows of the damage and another broker leads, or an operator has accepted the loss.
    """
    if state is UnusableLogState.GIVEN_UP:
        return Action.REPLACE
    if node_id not in partition.offline_replicas or not state.has_old_folder:
        return Action.WAIT
    if partition.leader_id is not None and state is not UnusableLogState.SUSPECT:
        return Action.REPLACE
    return Action.REOPEN if state.is_readable else Action.WAIT
