"""Planted faults in the rules of age and damage."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from broker.api.handlers.fetch import Fetch
from broker.generated.repair_pb2 import DAMAGED, INTACT
from broker.repair import log_source, service
from broker.replication import compaction
from controller.active import timekeeper
from ottla.core.clock import ClusterClock
from ottla.record.batch import BatchHeader
from storage.compaction.filter import BatchFilter
from storage.config import NEVER
from storage.manager import ageing, housekeeping
from storage.segments.slices import LogSlice
from tests.simulation.ageing.settings import AgeingPlan
from tests.simulation.archive.planted import short_run
from tests.simulation.archive.settings import BACKED_UP, TIERED
from tests.simulation.disk import Disk
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch
from tests.simulation.settings import Settings
from tests.simulation.shares.settings import TOPIC as QUEUE
from tests.simulation.shares.settings import GroupSettings


def short_ageing(seconds: float, *faults: str, **plan: Any) -> Settings:
    """A small cluster under a light load, with only these faults."""
    return replace(
        short_run(*faults, lag_ms_max=1_000, local_bytes=20_000),
        topics=(BACKED_UP, TIERED, QUEUE),
        produce_pause_s=1.0,
        trouble_s=seconds,
        recovery_s=6.0,
        share_group=GroupSettings(workers=1, has_dead_letters=False),
        ageing=AgeingPlan(**plan),
    )


def _fetch_unchecked() -> list[Patch]:
    return [(Fetch, "check", lambda *_: True)]


def _source_unchecked() -> list[Patch]:
    real = log_source._find_slice

    def find(*arguments: Any) -> LogSlice | None:
        found = real(*arguments)  # a slice without offsets is read unchecked
        return found and LogSlice(found.file, found.position, found.size, 0, 0)

    return [(log_source, "_find_slice", find)]


def _damaged_source_believed() -> list[Patch]:
    """The repair takes the damage of its source for a gap, although a third replica is intact."""

    async def read_copy(*arguments: Any) -> Any:
        copy = await log_source.read_copy(*arguments)
        copy.outcome = INTACT if copy.outcome == DAMAGED else copy.outcome
        return copy

    return [(service, "read_copy", read_copy)]


def _removed_by_time_alone(*, markers: bool) -> list[Patch]:
    """As in Kafka: compaction waits for no replica, and none is copied anew."""
    real = BatchFilter._removes_deletions

    def removes(self: BatchFilter, header: BatchHeader) -> bool:
        is_expired = (header.delete_horizon_ms or NEVER) <= self._timestamp_ms
        return (is_expired and header.is_control == markers) or real(self, header)

    return [(BatchFilter, "_removes_deletions", removes)]


def _outdated_replica_continues() -> list[Patch]:
    return [(compaction, "is_outdated", lambda *_: False)]


def _rolls_only_at_an_append() -> list[Patch]:
    return [(ageing, "_roll_if_due", lambda _: NEVER)]


def _start_makes_producers_young() -> list[Patch]:
    return [
        (Disk, "modified_ms", lambda *_: None),
        (housekeeping, "choose_logs_to_snapshot", lambda *_: []),
    ]


def _own_clock(method: str) -> list[Patch]:
    return [(ClusterClock, method, lambda self: self.machine.timestamp_ms())]


def _jump_needs_no_wait() -> list[Patch]:
    return [(timekeeper, "WAIT_MS_MAX", 0)]


_CHECKED = "39: bytes from a disk are checked before anyone uses them"
_REPAIRED = "40: damage costs only the damaged batch, and only until an intact copy is found"
_AGREED = "41: compaction never removes what a replica still needs in order to agree"
_AGED = "42: age belongs to records, not to processes"
_CLOCKS = "45: no single clock deletes"

_ROT = short_ageing(
    4.0, rots=("records",), rot_pause_s=0.03, rot_again_share=0.8, audit_pause_s=0.05
)
_absence = partial(short_ageing, 8.0, "long absence", audit_pause_s=5.0)
_KEYS = _absence(transactions=0, jump_days=(2,))
_TRANSACTIONS = _absence(jump_days=(2,), commit_share=0.0, tombstone_share=0.0)
_MONTHS = _absence(transactions=0, jump_days=(60,))
_AHEAD = short_ageing(3.0, "wrong clock", wrong_days=(365,))
_BEHIND = short_ageing(3.0, "wrong clock", wrong_days=(-365,))
_QUIET = short_ageing(1.0, transactions=1)


def _planted(
    name: str, rule: str, broken: Callable[[], list[Patch]], settings: Settings, known_seed: int = 0
) -> Planted:
    return Planted(f"ageing: {name}", rule, broken, 10, lambda _: settings, known_seed)


AGEING_PLANTED = (
    _planted("fetch unchecked", _CHECKED, _fetch_unchecked, _ROT),
    _planted("source unchecked", _REPAIRED, _source_unchecked, _ROT),
    _planted("damaged source believed", _REPAIRED, _damaged_source_believed, _ROT, known_seed=3),
    _planted("tombstone removed", _AGREED, partial(_removed_by_time_alone, markers=False), _KEYS),
    _planted(
        "marker removed", _AGREED, partial(_removed_by_time_alone, markers=True), _TRANSACTIONS
    ),
    _planted("outdated replica continues", _AGREED, _outdated_replica_continues, _MONTHS),
    _planted("rolls only at an append", _AGED, _rolls_only_at_an_append, _QUIET, known_seed=1),
    _planted("producers made young", _AGED, _start_makes_producers_young, _QUIET),
    _planted("own clock deletes", _CLOCKS, partial(_own_clock, "expiry_ms"), _AHEAD),
    _planted("own clock stamps", _CLOCKS, partial(_own_clock, "timestamp_ms"), _BEHIND),
    _planted("jump needs no wait", _CLOCKS, _jump_needs_no_wait, replace(_AHEAD, controllers=1)),
)
