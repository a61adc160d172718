"""The interface through which the helper objects of a `Log` (its *parts*) access that log.

`Log` and `LogOffsets` document the members. The offsets are read-only here.

Examples of parts are `LogFlusher`, `Checkpointer` and `SegmentRewrites`. They depend on this
protocol, because log.py imports them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from ottla.core.clock import Clock
from storage.checkpoints.cache import LogKey
from storage.config import LogConfig
from storage.damage.log_damage import LogDamage
from storage.directories.directory import LogDirectory
from storage.log.health import LogHealth
from storage.log.replay_limit import ReplayWork
from storage.manifest.deletions import TombstoneTracker
from storage.manifest.recorder import ManifestRecorder
from storage.producers.state import ProducerState
from storage.segments.epochs import LeaderEpochCache
from storage.segments.segment import Segment
from storage.segments.segment_list import SegmentList
from storage.segments.write_queue import WriteQueue
from storage.vfs import Vfs


class SharedLogState(Protocol):
    """The members of a log that its parts share. A part that needs another part receives it as an
    argument.
    """

    key: LogKey
    folder: str
    directory: LogDirectory
    config: LogConfig
    clock: Clock
    vfs: Vfs
    health: LogHealth
    recorder: ManifestRecorder
    segment_list: SegmentList
    writes: WriteQueue
    epochs: LeaderEpochCache
    producers: ProducerState
    damage: LogDamage
    deletions: TombstoneTracker
    replay: ReplayWork
    on_rewritten: Callable[[], object]

    @property
    def deleted_below(self) -> int: ...
    @property
    def log_start_offset(self) -> int: ...
    @property
    def log_end_offset(self) -> int: ...
    @property
    def recovery_point(self) -> int: ...
    @property
    def index_point(self) -> int: ...
    @property
    def segments(self) -> list[Segment]: ...
    @property
    def truncations(self) -> int: ...
    @property
    def earliest_unlink_ms(self) -> int: ...
    def note_changed(self) -> None: ...
    def seal(self, segment: Segment) -> None: ...
    def submit(self) -> None: ...
