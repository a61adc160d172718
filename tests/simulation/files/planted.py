"""Planted faults in the rules of files. Each names a case that finds it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from broker.replication.leader import leader_session
from broker.replication.partition import Partition
from broker.replication.state.probation import LeaderProbation
from storage.directories.used_logs import WrittenLogRegistry
from storage.manifest.trust import LogTrust
from storage.recovery import survey, verdict
from storage.segments import transaction_index
from storage.segments.entries import EMPTY_TXN_INDEX_CHECKSUM
from storage.segments.segment import Segment
from tests.simulation.files.settings import Case, settings_for
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch


def _first_offset_is_a_deletion() -> list[Patch]:
    """A replica that lacks its first segments leads, and sends its first offset to the others."""
    return [
        (verdict, "_trust_with_missing_start", lambda *_: LogTrust.SOUND),
        (Partition, "deleted_below", property(lambda self: self.log_start_offset)),
    ]


def _absent_transaction_files_prove() -> list[Patch]:
    real = transaction_index._read_and_verify

    def read(vfs: Any, path: str, checksum: Any, *rest: Any) -> Any:
        return real(vfs, path, checksum if vfs.exists(path) else EMPTY_TXN_INDEX_CHECKSUM, *rest)

    return [(transaction_index, "_read_and_verify", read)]


def _foreign_segment_accepted() -> list[Patch]:
    """Neither a start nor a read compares a file with the manifest."""
    return [
        (survey, "_match_batch", lambda *_: survey.BatchMatch.SAME),
        (Segment, "first_batch", None),
    ]


def _unproven_log_leads() -> list[Patch]:
    return [(Partition, "is_unproven", False)]


def _tail_uncompared() -> list[Patch]:
    return [(leader_session, "last_batch_differs_on_leader", lambda *_: False)]


def _no_probation() -> list[Patch]:
    return [
        (LeaderProbation, "may_serve", lambda *_: True),
        (LeaderProbation, "on_follower", lambda *_, **__: None),
    ]


def _first_batch_unrecorded() -> list[Patch]:
    return [(WrittenLogRegistry, "note_first_batch", lambda *_: None)]


_NOTICED = "a partition whose only folder is missing does not start again unnoticed"
_RECORDED = "deletion is recorded, never inferred"
_HARMLESS = "one replica's files cannot harm another replica"


def _planted(name: str, rule: str, broken: Callable[[], list[Patch]], case: str) -> Planted:
    return Planted(f"files: {name}", rule, broken, 4, lambda _: settings_for(Case.parse(case)))


FILES_PLANTED = (
    _planted(
        "first offset is a deletion",
        _RECORDED,
        _first_offset_is_a_deletion,
        "plain/markers/crash/remove:6.log+remove:/checkpoints",
    ),
    _planted(
        "absent index is proof",
        _RECORDED,
        _absent_transaction_files_prove,
        "transactional/usual/clean/remove:indexes",
    ),
    _planted(
        "foreign segment accepted",
        _HARMLESS,
        _foreign_segment_accepted,
        "plain/usual/clean/swap:12.log",
    ),
    _planted(
        "unproven log leads",
        _HARMLESS,
        _unproven_log_leads,
        "plain/usual/clean/swap:12.log+remove:manifest+remove:/checkpoints",
    ),
    _planted("tail not compared", _HARMLESS, _tail_uncompared, "plain/usual/crash/swap:18.log"),
    _planted("no probation", _HARMLESS, _no_probation, "plain/outage/crash/truncate:18.log"),
    _planted(
        "lost folder unnoticed",
        _NOTICED,
        _first_batch_unrecorded,
        "plain/single/crash/remove:all+remove:/checkpoints",
    ),
)
