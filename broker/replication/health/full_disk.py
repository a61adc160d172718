"""Builds the advice that an operator receives for a disk that is nearly or completely full.

The advice is a `Problem` whose steps list alternative ways to free space. An alternative is offered
only if it frees enough bytes and inodes by itself. Alternatives that lose no records come first.
Deleting records (deletions.py) comes last, and is offered only for a disk that is full.

A *move* is a reassignment of a replica. A *set-aside folder* is a log folder that the broker has
renamed out of use but kept. It is *redundant*, and offered for removal, only if an open log has all
its records.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from broker.replication.health.deletions import (
    DiskSpace,
    deletable_segments,
    record_deletion_remedy_steps,
    space_freed_by_removing,
    unsaved_index_inodes,
)
from broker.replication.health.disk_headroom import headroom_of, remaining_copy_bytes
from broker.replication.health.other_disks import DiskMovePlanner
from broker.replication.log_moves import cancel_disk_moves_step
from controller.partitions.cordons import cordoned_brokers
from controller.partitions.demotion import drained_brokers
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import PARTITIONS_MAX
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.core.text.units import bytes_text
from storage import ballast
from storage.directories.journal import JournalState, free_bytes_for_journal
lazy from controller.metadata.state import ClusterState
lazy from storage.directories.directory import LogDirectory
lazy from storage.log.log import Log
lazy from storage.manager.leftovers import SetAsideFolder
lazy from storage.manager.manager import LogManager

TOPICS_SHOWN_MAX: Final = 3
TOPICS_PER_REMEDY_MAX: Final = 8
"""The most topics in the steps of one alternative."""
FOLDERS_NAMED_MAX: Final = 8
FREE_INODES_TO_RESUME: Final = 16
"""A disk with fewer free inodes may refuse a new segment or log, since each has several files."""
SHORT_RETENTION_MS: Final = 1_000
_WAIT_FOR_MOVES: Final = "wait for the moves to the broker's other disks ('ottla reassign status')"


def space_problems(
    logs: LogManager, directory: LogDirectory, state: ClusterState, broker_id: int
) -> Iterator[Problem]:
    """Yield the gravest problem that an online log directory has with its space, if any."""
    headroom = headroom_of(logs, directory, state, broker_id)
    below_limit = DiskSpace(headroom.lacking_bytes, headroom.lacking_inodes)
    if directory.free_space.full:
        yield _DiskSpaceAdvisor(logs, directory, state, broker_id).full(below_limit)
    elif headroom.is_low:
        yield _DiskSpaceAdvisor(logs, directory, state, broker_id).disk_low_problem(
            headroom.describe(), below_limit
        )
    elif directory.journal is not None and directory.journal.state is JournalState.NO_SPACE:
        yield from _journal_problems(directory, broker_id)


def _journal_problems(directory: LogDirectory, broker_id: int) -> Iterator[Problem]:
    """Yield `no_space_for_journal`, unless even the empty disk would be too small for a journal."""
    space = directory.free_space
    needed_bytes = free_bytes_for_journal(
        disk_bytes=space.capacity.size_bytes, reserve_bytes=space.reserve
    )
    if needed_bytes is None:
        return
    cause = (
        f"log directory {directory.path} has no space for a journal, so writes to many partitions "
        f"are slower: a journal needs {bytes_text(needed_bytes)} free"
    )
    if space.free < needed_bytes:
        cause += f", and the disk has {bytes_text(space.free)}"
        remedy = "enlarge the disk or remove other files from it"
    else:  # the free space does not show a quota
        remedy = "raise the disk's quota, or enlarge the disk"
    yield Problem.with_steps(
        ProblemKind.NO_SPACE_FOR_JOURNAL,
        cause,
        manual_step(
            Action.ENLARGE_DISK,
            f"{remedy} (the broker then creates the journal without a restart)",
            node_ids=[broker_id],
            path=directory.path,
        ),
    )


class _DiskSpaceAdvisor:
    """Finds what uses the space of one log directory, and proposes steps that free it."""

    def __init__(
        self, logs: LogManager, directory: LogDirectory, state: ClusterState, broker_id: int
    ) -> None:
        self._logs = logs
        self._directory = directory
        self._state = state
        self._broker_id = broker_id
        self._incoming = remaining_copy_bytes(logs, directory, state, broker_id)
        self._replicas: list[Log] = []
        self._copies: list[Log] = []
        """The logs that a move is adding. Cancelling the move frees them without a loss."""
        self._abandoned: list[Log] = []
        """The logs of cancelled moves, which are about to be removed."""
        for log in logs.logs():
            partition = state.partition(log.topic_id, log.partition)
            if log.directory is not directory or partition is None:
                continue
            if broker_id in partition.cancelled_move_replicas:
                self._abandoned.append(log)
            elif broker_id in partition.adding_replicas:
                self._copies.append(log)
            elif broker_id in partition.replicas:
                self._replicas.append(log)
        self._disk_moves = DiskMovePlanner(logs, directory, state, broker_id)
        self._leaving_space = self._disk_moves.leaving_space(self._replicas)
        """The replicas that are moving to the broker's other disks."""
        # `leftovers` knows the files of deleted records, and the set-aside folders.
        leftovers = logs.housekeeping.leftovers
        neighbours = [
            other for other in logs.directories if other.mount_point == directory.mount_point
        ]
        self._deleted_space = DiskSpace(sum(map(leftovers.deleted_bytes, neighbours)))
        """The deleted records and topics whose files the broker has yet to remove."""
        self._redundant_folders: list[SetAsideFolder] = []
        self._possibly_unique_folders: list[SetAsideFolder] = []
        """The folders that were set aside, and may be the only copy of their records."""
        folders = [folder for neighbour in neighbours for folder in leftovers.set_aside(neighbour)]
        for folder in sorted(folders, key=lambda folder: -folder.size_bytes):
            (
                self._redundant_folders
                if folder.path in leftovers.redundant_paths
                or leftovers.is_covered_by_open_log(folder)
                else self._possibly_unique_folders
            ).append(folder)

    def disk_low_problem(self, what_is_left: str, lacking: DiskSpace) -> Problem:
        return Problem.with_steps(
            ProblemKind.DISK_LOW,
            f"the disk of log directory {self._directory.path} {what_is_left}"
            f"{self._describe_usage(lacking)}",
            *self._first_remedy_steps(lacking, "before writes are refused"),
            *self._lossless_steps(lacking, lacking),
        )

    def full(self, below_limit: DiskSpace) -> Problem:
        """Return the problem of a full disk.

        `below_limit` is how much must be freed for the milder `disk_low` warning to end as well.
        """
        space, inodes = self._directory.free_space, self._directory.free_space.capacity.inodes
        lacking_inodes = 0 if inodes is None else max(0, FREE_INODES_TO_RESUME - inodes.free)
        cause = f"the disk of log directory {self._directory.path} is full"
        if not (space.lacking_bytes or lacking_inodes):
            cause += ": it refused a write"
            if space.capacity.size_bytes:  # otherwise the free space is unknown
                cause += f", although it has {bytes_text(space.free)} free"
            return Problem.with_steps(
                ProblemKind.DISK_FULL,
                cause,
                manual_step(Action.WAIT, "wait a few seconds, until the broker tries again"),
                manual_step(
                    Action.ENLARGE_DISK,
                    "raise the disk's quota, or enlarge the disk",
                    node_ids=[self._broker_id],
                    path=self._directory.path,
                ).only_if("if that recurs"),
            )
        if lacking_inodes:
            cause += " because its inodes are used up"
        # Unfinished replica copies and unsaved indexes would use freed space at once, so their
        # needs are added to the amount that must be freed.
        lacking = DiskSpace(space.lacking_bytes, lacking_inodes)
        if lacking.size_bytes:
            lacking += DiskSpace(sum(self._incoming.values()))
        if lacking.inodes:
            indexes = unsaved_index_inodes([*self._replicas, *self._copies])
            lacking += indexes
            # The ballast files, which reserve space on the disk, need inodes too.
            below_limit += indexes + DiskSpace(inodes=ballast.BALLAST_FILES_MAX)
        return Problem.with_steps(
            ProblemKind.DISK_FULL,
            cause + self._describe_usage(lacking),
            *self._first_remedy_steps(lacking, "(writes resume without a restart)"),
            *self._lossless_steps(lacking, lacking + (below_limit - lacking)),
            *self._lossy_steps(lacking, below_limit - lacking),
        )

    # The cause

    def _describe_usage(self, lacking: DiskSpace) -> str:
        """Return the clauses that name what uses the bytes or inodes."""
        text = ""
        if lacking.inodes and (
            most_segments := self._largest_topics(lambda log: len(log.segment_list))
        ):
            topics_text = ", ".join(f"{topic} ({count:,})" for topic, count in most_segments)
            text += f", and the topics with the most segments are {topics_text}"
        if not lacking.size_bytes:
            return text
        if largest := self._largest_topics(lambda log: log.size_bytes):
            topics_text = ", ".join(f"{topic} ({bytes_text(size)})" for topic, size in largest)
            text += f", and its largest topics are {topics_text}"
        space, mount_point = self._directory.free_space, self._directory.mount_point
        stored_bytes = sum(
            log.size_bytes for log in self._logs.logs() if log.directory.mount_point == mount_point
        )
        own_bytes = stored_bytes + self._deleted_space.size_bytes
        if self._deleted_space.size_bytes:
            text += f"; {bytes_text(self._deleted_space.size_bytes)} are deleted, and not yet freed"
            if self._deleted_space.covers(lacking) and self._keeps_deleted_topics():
                text += (
                    " ('ottla topic list --deleted' shows the deleted topics among them, and "
                    "'ottla topic delete --purge' frees those at once)"
                )
        for folders, remark in (
            (self._redundant_folders, "whose records its logs have too"),
            (self._possibly_unique_folders, "which may be the only copy of their records"),
        ):
            if size_bytes := _size_of_folders(folders).size_bytes:
                own_bytes += size_bytes
                text += (
                    f"; {bytes_text(size_bytes)} are folders that the broker has set aside, "
                    f"such as {folders[0].path}, {remark}"
                )
        other_bytes = space.capacity.size_bytes - space.free - own_bytes
        if other_bytes > stored_bytes:
            text += f"; {bytes_text(other_bytes)} are not records of this broker"
        if any(map(self._awaits_archiving, self._replicas)):
            text += "; retention keeps what is not archived yet ('ottla backup status')"
        return text

    def _keeps_deleted_topics(self) -> bool:
        topics = self._state.undeletable_topics()
        return any(self._broker_id in topic.broker_ids for topic, _ in topics)

    def _largest_topics(self, measure: Callable[[Log], int]) -> list[tuple[str, int]]:
        totals: Counter[str] = Counter()
        for log in self._replicas:
            totals[log.topic] += measure(log)
        # The unary plus drops the topics whose total is 0.
        return (+totals).most_common(TOPICS_SHOWN_MAX)

    def _awaits_archiving(self, log: Log) -> bool:
        return self._logs.hold(log).end_offset < self._logs.high_watermark(log)

    # The steps

    def _first_remedy_steps(self, lacking: DiskSpace, ending: str) -> list[Step]:
        """Return the steps to wait or to enlarge the disk.

        `ending` completes the text of the step that enlarges it.
        """
        enlarge = self._enlarge_step(lacking, ending)
        if self._deleted_space.covers(lacking):
            text = "wait until the broker has freed the deleted records"
            if not self._directory.free_space.full:
                text += ", which it does at the latest when the disk is full"
        elif (self._deleted_space + self._leaving_space).covers(lacking):
            text = _WAIT_FOR_MOVES
        else:
            return [enlarge]
        return [manual_step(Action.WAIT, text), enlarge.only_if("if the problem stays")]

    def _enlarge_step(self, lacking: DiskSpace, ending: str) -> Step:
        files = "many other files" if lacking.inodes else "other files"
        return manual_step(
            Action.ENLARGE_DISK,
            f"enlarge the disk or remove {files} from it {ending}",
            node_ids=[self._broker_id],
            path=self._directory.path,
        )

    def _lossless_steps(self, lacking: DiskSpace, below_limit: DiskSpace) -> Iterator[Step]:
        """Yield the alternatives that free `lacking`. Freeing `below_limit` ends `disk_low`."""
        if (self._deleted_space + _size_of_folders(self._redundant_folders)).covers(lacking):
            yield from _as_alternative_remedy("otherwise", self._remove_redundant_steps())
        if self._incoming_move_space.covers(lacking):
            yield from _as_alternative_remedy("otherwise", self._cancel_move_steps())
        if self._arriving_space.size_bytes and self._settled_space.covers(lacking):
            yield from _as_alternative_remedy("otherwise", self._settle_disk_moves_steps())
        yield from _as_alternative_remedy("otherwise", self._disk_move_steps(lacking, below_limit))
        yield from _as_alternative_remedy("otherwise", self._shorten_local_retention_steps(lacking))
        if self._can_drain() and (
            self._incoming_move_space + space_freed_by_removing(self._replicas)
        ).covers(lacking):
            yield command_step(
                "move the replicas there with {}", "broker", "drain", self._broker_id
            ).only_if("if other brokers have space")
        if self._possibly_unique_folders and _size_of_folders(
            self._possibly_unique_folders + self._redundant_folders
        ).covers(lacking):
            yield manual_step(
                Action.INVESTIGATE,
                "copy the folders that were set aside to another disk, or examine them as 'Folders "
                "that were set aside' in docs/operate/recovery.md describes",
                node_ids=[self._broker_id],
                path=self._possibly_unique_folders[0].path,
            ).only_if("otherwise")

    def _lossy_steps(self, lacking: DiskSpace, margin: DiskSpace) -> Iterator[Step]:
        if self._settled_space.covers(lacking):
            return
        lacking -= (
            self._incoming_move_space
            + space_freed_by_removing(self._abandoned)
            + self._deleted_space
        )
        redundant = _size_of_folders(self._redundant_folders)
        if lacking == DiskSpace() or redundant.covers(lacking):
            return
        lacking -= redundant + self._arriving_space + self._leaving_space
        harmless = [
            *self._remove_redundant_steps(),
            *self._cancel_move_steps(),
            *self._settle_disk_moves_steps(),
        ]
        staying = [log for log in self._replicas if not self._disk_moves.is_leaving(log)]
        if lacking == DiskSpace():
            yield from _as_alternative_remedy("otherwise", harmless)
        elif steps := record_deletion_remedy_steps(
            self._logs, staying, self._state, lacking, margin
        ):
            yield from _as_alternative_remedy("as a last resort", [*harmless, *steps])

    def _disk_move_steps(self, lacking: DiskSpace, below_limit: DiskSpace) -> list[Step]:
        """Return steps that move replicas to the broker's other disks, if that is enough."""
        freed, planner = self._leaving_space + self._deleted_space, self._disk_moves
        if freed.covers(lacking):
            return []
        is_full = self._directory.free_space.full
        steps = planner.steps(
            self._replicas, below_limit - freed, may_leave_low=False
        ) or planner.steps(self._replicas, lacking - freed, may_leave_low=is_full)
        if steps or not self._arriving_space.size_bytes:
            return steps
        steps = planner.steps(self._replicas, lacking - self._settled_space, may_leave_low=is_full)
        return [*self._settle_disk_moves_steps(), *steps] if steps else []

    def _settle_disk_moves_steps(self) -> list[Step]:
        """Return steps that cancel the moves from the broker's other disks to this one, and that
        wait for the moves in the other direction.
        """
        steps = []
        if self._arriving_space.size_bytes:
            steps.append(cancel_disk_moves_step(self._broker_id, self._directory.path))
        if self._leaving_space != DiskSpace():
            steps.append(manual_step(Action.WAIT, _WAIT_FOR_MOVES))
        return steps

    @property
    def _settled_space(self) -> DiskSpace:
        """The space that `_settle_disk_moves_steps` frees, with that of the deleted records."""
        return self._arriving_space + self._leaving_space + self._deleted_space

    @property
    def _arriving_space(self) -> DiskSpace:
        """The space that cancelling the moves from the broker's other disks to this one saves."""
        moves = self._logs.moving.pending.all()
        sources = (
            self._logs.get_log(*move.key) for move in moves if move.target is self._directory
        )
        return DiskSpace(sum(log.size_bytes for log in sources if log is not None))

    def _remove_redundant_steps(self) -> list[Step]:
        """Return steps that delete the largest redundant folders. Any further folders are listed
        once these are gone.
        """
        return [
            manual_step(
                Action.DELETE_FILES,
                f"delete the old copy {folder.path} ({bytes_text(folder.size_bytes)})",
                node_ids=[self._broker_id],
                path=folder.path,
            )
            for folder in self._redundant_folders[:FOLDERS_NAMED_MAX]
        ]

    @property
    def _incoming_move_space(self) -> DiskSpace:
        """The space that cancelling the moves to this disk saves, including bytes yet to arrive."""
        return self._size_of_incoming_replicas(self._copies)

    def _size_of_incoming_replicas(self, copies: Sequence[Log]) -> DiskSpace:
        keys = ((log.topic_id, log.partition) for log in copies)
        return space_freed_by_removing(copies) + DiskSpace(
            sum(self._incoming.get(key, 0) for key in keys)
        )

    def _cancel_move_steps(self) -> list[Step]:
        """Return steps that cancel the largest moves to this disk. Any further moves are listed
        once these are cancelled.

        Each step names its partitions, so that the topic's moves to other disks continue.
        """
        topics: dict[str, list[Log]] = {}
        for log in sorted(
            self._copies, key=lambda log: -self._size_of_incoming_replicas([log]).size_bytes
        ):
            topics.setdefault(log.topic, []).append(log)
        steps = []
        for topic in [*topics][:TOPICS_PER_REMEDY_MAX]:
            copies = topics[topic][:PARTITIONS_MAX]
            size = bytes_text(self._size_of_incoming_replicas(copies).size_bytes)
            indexes = sorted(log.partition for log in copies)
            options = [word for index in indexes for word in ("--partition", str(index))]
            text = f"free {size} of unfinished moves with {{}}"
            steps.append(command_step(text, "reassign", "cancel", "--topic", topic, *options))
        return steps

    def _shorten_local_retention_steps(self, lacking: DiskSpace) -> list[Step]:
        """Return steps that remove the archived segments of tiered topics, if that is enough."""
        archived: dict[str, DiskSpace] = {}
        for log in self._replicas:
            config, hold = log.config, self._logs.hold(log)
            if not config.is_tiered or config.is_copy_disabled or hold.tiered_start_offset is None:
                continue
            if config.local_retention_ms is None or config.local_retention_ms > SHORT_RETENTION_MS:
                for _, amount in deletable_segments(self._logs, log):
                    archived[log.topic] = archived.get(log.topic, DiskSpace()) + amount
        return [
            command_step(
                "keep only the archive's copy of old records with {}",
                *("config", "set", f"local.retention.ms={SHORT_RETENTION_MS}", "--topic", topic),
            )
            for topic in lacking.choose_fewest_covering(archived, TOPICS_PER_REMEDY_MAX)
        ]

    def _can_drain(self) -> bool:
        """Whether each replica of the broker has a leader, and a broker that can receive it."""
        state, drained = self._state, drained_brokers(self._state)
        receivers = {broker_id for broker_id in state.brokers if state.is_active(broker_id)}
        if self._broker_id in drained or not receivers - {self._broker_id}:
            return False
        partitions = [*state.partitions()]
        receivers -= drained | cordoned_brokers(state)
        receivers.difference_update(*(partition.full_replicas for partition in partitions))
        return all(
            partition.leader_id is not None and not receivers.issubset(partition.replicas)
            for partition in partitions
            if self._broker_id in partition.replicas
        )


def _size_of_folders(folders: Sequence[SetAsideFolder]) -> DiskSpace:
    return sum(
        (DiskSpace(folder.size_bytes, folder.file_count + 1) for folder in folders), DiskSpace()
    )


def _as_alternative_remedy(condition: str, steps: Sequence[Step]) -> list[Step]:
    """Return `steps` as one alternative remedy, whose first step is introduced by `condition`."""
    return [steps[0].only_if(condition), *steps[1:]] if steps else []
