"""Selects and reports the moves between the disks of a broker (AlterReplicaLogDirs).

The controller does not track these moves. Each broker reports its own moves as future logs in
DescribeLogDirs, so a command has to ask every live broker.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final

from ottla.cli.moves.cluster_layout import ANSWER_MS_MAX
from ottla.cli.terminal.output import note, print_table, say, suggest
from ottla.core.errors import ConfigError, OttlaError, ProtocolError
from ottla.core.health.problems import PROBLEMS_SETTING, ProblemKind, decode_problems, named
from ottla.core.health.remedies import broker_list_text
from ottla.core.text.units import bytes_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.reassignments import LogDirectoryDescription

UNRESPONSIVE_BROKERS_MAX: Final = 2
"""After this many brokers have not responded, the remaining ones are not asked."""
_RESERVE_SETTING: Final = "ottla.log.min.free.bytes"
_HOW_TO_CANCEL: Final = (
    "'ottla reassign disks BROKER --cancel' cancels the moves between its disks."
)


@dataclass(frozen=True, slots=True, order=True)
class DiskMove:
    """A replica that its broker copies to the log directory `target`."""

    topic: str
    index: int
    broker_id: int
    target: str
    copied_bytes: int
    total_bytes: int


@dataclass(slots=True)
class BrokerLogs:
    """What the live brokers report about their log directories."""

    sizes: dict[int, dict[tuple[str, int], int]] = field(default_factory=dict)
    """The size of each log in bytes, by broker."""
    moves: list[DiskMove] = field(default_factory=list)
    unknown_ids: list[int] = field(default_factory=list)
    """The brokers that refused the request, did not respond, or were not asked."""

    def add(self, broker_id: int, directories: Sequence[LogDirectoryDescription]) -> None:
        sizes = {key: size for directory in directories for key, size in directory.sizes.items()}
        self.sizes[broker_id] = sizes
        for directory in directories:
            for key, copied_bytes in directory.future_sizes.items():
                move = DiskMove(*key, broker_id, directory.path, copied_bytes, sizes.get(key, 0))
                self.moves.append(move)

    def moves_of(self, topics: Collection[str], indexes: Collection[int]) -> list[DiskMove]:
        """Return the moves of these topics and partitions. An empty collection selects all."""
        return [
            move
            for move in self.moves
            if (not topics or move.topic in topics) and (not indexes or move.index in indexes)
        ]


def read_broker_logs(admin: Admin) -> BrokerLogs:
    """Ask each live broker for its logs, and warn of the brokers whose logs stay unknown."""
    logs, silent_count = BrokerLogs(), 0
    for broker_id in [b.broker_id for b in admin.describe_cluster().brokers if not b.fenced]:
        if silent_count >= UNRESPONSIVE_BROKERS_MAX:
            logs.unknown_ids.append(broker_id)
            continue
        try:
            directories = admin.describe_log_directories([broker_id], timeout_ms=ANSWER_MS_MAX)
        except OttlaError as error:
            logs.unknown_ids.append(broker_id)
            if not isinstance(error, ProtocolError):
                silent_count += 1
        else:
            logs.add(broker_id, directories[broker_id])
    if logs.unknown_ids:
        note(
            f"warning: the log directories of {broker_list_text(logs.unknown_ids)} could not be "
            "described, so their sizes and their moves between disks are left out."
        )
    return logs


@dataclass(frozen=True, slots=True)
class DiskLimits:
    """What a broker's disks accept, beyond the free space that DescribeLogDirs reports."""

    reserve_bytes: int = 0
    """The free space below which a disk becomes full."""
    full_paths: frozenset[str] = frozenset()
    """The full log directories. A directory stays full until it is well above its reserve."""


def read_disk_limits(admin: Admin, broker_id: int) -> DiskLimits:
    """Return a broker's limits. There are none if the user may not read its settings."""
    resource = ConfigResource(ResourceKind.BROKER, str(broker_id))

    def read(name: str) -> str | None:
        entries = admin.describe_configs(resource, [name])
        return next((entry.value for entry in entries if entry.name == name), None)

    try:
        reserve, problems = read(_RESERVE_SETTING), read(PROBLEMS_SETTING)
    except ProtocolError:
        return DiskLimits()
    full_paths = frozenset(
        step.path
        for problem in decode_problems(problems or "[]")
        if problem.kind == ProblemKind.DISK_FULL.value
        for step in problem.steps
    )
    return DiskLimits(int(reserve or 0), full_paths)


def select_disk_moves(
    broker_id: int,
    directories: Sequence[LogDirectoryDescription],
    *,
    source: str | None,
    target: str | None,
    topics: Collection[str],
    indexes: Collection[int],
    cancel: bool,
    limits: DiskLimits,
) -> dict[tuple[str, int], str]:
    """Return the directory to request for each selected replica of a broker.

    With `cancel`, the running moves are selected, and each replica gets its present directory.
    Raises ConfigError if the broker lacks a named directory or replica, or if `target` cannot
    receive the replicas.
    """
    from_directory = None if source is None else _find_directory(broker_id, directories, source)
    to_directory = None if target is None else _find_directory(broker_id, directories, target)
    homes = {key: directory for directory in directories for key in directory.sizes}
    for topic in topics:
        present = {index for name, index in homes if name == topic}
        if not present or not present.issuperset(indexes):
            name = f"{topic}-{min(set(indexes) - present)}" if indexes else f"topic '{topic}'"
            raise ConfigError(f"broker {broker_id} has no usable replica of {name}")
    selected = {
        (topic, index): home
        for (topic, index), home in sorted(homes.items(), key=lambda item: item[0])
        if (not topics or topic in topics)
        and (not indexes or index in indexes)
        and (from_directory is None or home is from_directory)
    }
    if cancel or to_directory is None:
        receiving = directories if to_directory is None else [to_directory]
        moving = {key for directory in receiving for key in directory.future_sizes}
        return {key: home.path for key, home in selected.items() if key in moving}
    sizes = {key: home.sizes[key] for key, home in selected.items() if home is not to_directory}
    if sizes:
        arriving = {key: homes[key].sizes[key] for key in to_directory.future_sizes if key in homes}
        _check_can_receive(to_directory, arriving | sizes, limits)
    return dict.fromkeys(sizes, to_directory.path)


def _find_directory(
    broker_id: int, directories: Sequence[LogDirectoryDescription], path: str
) -> LogDirectoryDescription:
    """Return the directory with this path. Raises ConfigError if it is unknown or offline."""
    for directory in directories:
        if PurePosixPath(directory.path) == PurePosixPath(path):
            if directory.error:
                raise ConfigError(f"{path} is offline: 'ottla doctor' names the cause")
            return directory
    paths = ", ".join(directory.path for directory in directories)
    raise ConfigError(f"{path} is no log directory of broker {broker_id}, which has {paths}")


def _check_can_receive(
    directory: LogDirectoryDescription, sizes: Mapping[tuple[str, int], int], limits: DiskLimits
) -> None:
    """Raise ConfigError if the directory is cordoned or full, or if these logs would fill it."""
    if directory.is_cordoned:
        raise ConfigError(f"{directory.path} is cordoned: remove it from cordoned.log.dirs first")
    if directory.path in limits.full_paths:
        raise ConfigError(f"{directory.path} is full: 'ottla doctor' shows how to free space there")
    reserve_bytes = limits.reserve_bytes
    needed = sum(size - directory.future_sizes.get(key, 0) for key, size in sizes.items())
    if directory.total_bytes > 0 and 0 <= directory.usable_bytes < needed + reserve_bytes:
        free = f"{bytes_text(max(directory.usable_bytes - reserve_bytes, 0))} free"
        if reserve_bytes:
            free += f" above its reserve of {bytes_text(reserve_bytes)} ({_RESERVE_SETTING})"
        raise ConfigError(
            f"the moves to that disk need {bytes_text(needed)}, but {directory.path} has only "
            f"{free}: free space there, or select fewer replicas with --topic or --partition"
        )


def show_disk_moves(moves: Sequence[DiskMove]) -> None:
    """Print a table of the moves, and how to cancel them."""
    say("These replicas are moving between the disks of their broker:")
    print_table(
        ["Topic", "#Partition", "#Broker", "To", "#Copied", "#Of"],
        [
            [
                move.topic,
                str(move.index),
                str(move.broker_id),
                move.target,
                bytes_text(move.copied_bytes),
                bytes_text(move.total_bytes),
            ]
            for move in sorted(moves)
        ],
    )
    suggest(f"If a move is paused, 'ottla doctor' names the cause. {_HOW_TO_CANCEL}")


def note_disk_moves(moves: Sequence[DiskMove]) -> None:
    """Print a note about the moves on standard error, for a command whose output omits them."""
    if moves:
        names = [*dict.fromkeys(f"{move.topic}-{move.index}" for move in sorted(moves))]
        brokers = broker_list_text({move.broker_id for move in moves})
        note(
            f"Still moving between the disks of {brokers}: {named('partition', names)}. "
            f"{_HOW_TO_CANCEL}"
        )
