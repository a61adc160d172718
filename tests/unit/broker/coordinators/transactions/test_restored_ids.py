"""What the producers of a lost cluster receive from the one that is restored from it."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest
from crc32c import crc32c

from broker.coordinators.restoring import read_transaction_outcomes
from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime
from broker.coordinators.transactions.records import BackupRestoreMarker, Record
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode
from ottla.record.build import build_batch
from storage.generated.archive_pb2 import Location, Manifest
from tests.support.archive.memory_store import MemoryStore
from tests.support.coordinators.transaction_driver import NAME, TransactionDriver

OLD = ProducerIdentity(7, 0)
FENCED = ErrorCode.PRODUCER_FENCED
DAY_MS = 86_400_000


def lost(stage: str, *, bumps: bool) -> TransactionDriver:
    old = TransactionDriver()
    old.init(fresh=OLD.producer_id)
    old.add(OLD, ("orders", 0), bumps=bumps)
    if stage != "open":
        old.end(OLD, commit=stage != "aborted", bumps=bumps)
    if stage != "decided":
        old.complete()
    return old


def restored(
    old: TransactionDriver, point: str = "", new: TransactionDriver | None = None
) -> TransactionDriver:
    """A month later."""
    store, manifest = MemoryStore(), Manifest(is_final="final" in point)
    data = store.objects["key"] = bytes(build_batch([(*pair, (), 0) for pair in old.records]))
    location = Location(key="key", size=len(data), crc32c=crc32c(data) ^ ("damaged" in point))
    log = manifest.topics.add(name="__transaction_state").partitions.add()
    log.extents.add(end_offset=len(old.records), location=location)
    topic = manifest.topics.add(name="orders", is_backed_up=True, is_partial="partial" in point)
    orders = topic.partitions.add()
    if "deleted" in point:
        manifest.topics.add(name="deleted", is_tiered=True, is_partial=True)
    manifest.generation = 2
    manifest.points.add(generation=1 if "set aside" in point else 2)
    if "aborts" in point:
        orders.open_transactions.add(producer_id=OLD.producer_id)
    records = [
        Record(*item) for item in asyncio.run(read_transaction_outcomes(store, manifest)).items()
    ]
    if new is None:
        new = TransactionDriver()
        new.advance(30 * DAY_MS)
    turn: DecisionEffects[Record] = DecisionEffects(new.moment)
    new.machine.adopt(1, turn, new=[*records, Record("", None, BackupRestoreMarker(100, "point"))])
    new.records += map(new.machine.encode, turn.records)
    new.reload()
    return new


@pytest.mark.parametrize(
    ("stage", "bumps", "point", "is_confirmed"),
    [
        ("committed", True, "", True),
        ("committed", False, "", False),  # the commit of a lost transaction looks the same
        ("committed", False, "final", True),
        ("committed", False, "final aborts", False),
        ("committed", True, "partial", False),
        ("committed", True, "deleted", True),
        ("committed", True, "set aside", False),
        ("committed", True, "damaged", False),
        ("decided", True, "aborts", False),
        ("decided", True, "", False),  # its offsets may have been read before it began
        ("decided", False, "final", True),
        ("decided", True, "final", True),
        ("open", False, "final", False),
        ("open", True, "aborts", False),
        ("aborted", True, "final", False),
    ],
)
def test_only_a_commit_that_is_proven_to_be_in_the_point_is_confirmed(
    stage: str, bumps: bool, point: str, is_confirmed: bool
) -> None:
    once = restored(lost(stage, bumps=bumps), point)
    for new in (once, restored(once)):
        response = new.end(OLD, commit=True, bumps=bumps)
        assert response == (ProducerIdentity(7, bumps) if is_confirmed else FENCED)
        assert not new.prepared()
        for later in map(partial(ProducerIdentity, 7), (1, 2, 32_766, 32_767)):
            assert new.end(later, commit=True, bumps=bumps) == FENCED
            assert new.add(later, ("orders", 0), bumps=bumps) == FENCED
        assert new.add(OLD, ("orders", 0), bumps=bumps) == FENCED


def test_the_expiry_of_an_id_begins_at_the_restore() -> None:
    new = restored(lost("committed", bumps=False), "final")
    new.advance(6 * DAY_MS)
    assert new.end(OLD, commit=True) == OLD
    new.advance(2 * DAY_MS)
    assert NAME not in new.machine.transactions
    assert new.end(OLD, commit=True) == FENCED


def test_no_id_expires_by_a_time_that_is_not_confirmed() -> None:
    old, year_ms = lost("committed", bumps=False), 365 * DAY_MS
    turn: DecisionEffects[Record] = DecisionEffects(
        DecisionTime(DAY_MS, old.moment.timestamp_ms + year_ms, year_ms)
    )
    old.machine.on_deadline(turn)
    assert not turn.records


def test_a_job_may_resume_twice_and_from_a_checkpoint_after_the_point() -> None:
    new = restored(lost("committed", bumps=False))
    assert new.init(expected=OLD) == FENCED
    assert new.init(fresh=100) == ProducerIdentity(100, 0)
    assert new.end(OLD, commit=True) == FENCED
    assert new.end(ProducerIdentity(99, 0), commit=True, name="later") == FENCED
    unknown = new.end(ProducerIdentity(101, 0), commit=True, name="later")
    assert unknown == ErrorCode.INVALID_PRODUCER_ID_MAPPING


def test_a_transaction_that_is_open_in_the_new_cluster_continues() -> None:
    new = TransactionDriver()
    own = new.init(fresh=3)
    new.add(own, ("other", 0))
    restored(lost("committed", bumps=False), "final", new)
    assert new.end(own, commit=True) == own
