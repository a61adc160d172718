"""A producer snapshot is held against what compaction may have left of the log."""

from __future__ import annotations

import pytest

from ottla.record.batch import read_header
from storage.inspection.history import snapshot_faults
from storage.producers.state import ProducerState
from tests.support.storage.disk import batch, replicated


def state(*batches: tuple[int, int]) -> ProducerState:
    """Of one open transaction: (offset, producer epoch) of its batches, one record each."""
    producers = ProducerState()
    for sequence, (offset, epoch) in enumerate(batches):
        data = batch(1, producer_id=7, sequence=sequence, producer_epoch=epoch, transactional=True)
        producers.update(read_header(replicated(data, base_offset=offset)), 0)
    return producers


SNAPSHOT = state((10, 3), (11, 3), (12, 3))


@pytest.mark.parametrize(
    ("rebuilt", "is_sound", "is_sound_if_compacted"),
    [
        (state((10, 3), (11, 3), (12, 3)), True, True),
        (state((12, 3)), False, True),  # the first records of the transaction are gone
        (state((8, 2)), False, False),  # an older one, whose marker stays as long as its records
        (state((9, 3), (12, 3)), False, False),
        (state((10, 4)), False, False),  # epochs only rise
        (state(), False, True),
    ],
)
def test_compaction_explains_a_transaction_that_begins_later(
    rebuilt: ProducerState, is_sound: bool, is_sound_if_compacted: bool
) -> None:
    assert (not [*snapshot_faults(SNAPSHOT, rebuilt, 0, compacted=False)]) == is_sound
    assert (not [*snapshot_faults(SNAPSHOT, rebuilt, 0, compacted=True)]) == is_sound_if_compacted


def test_an_older_epoch_may_be_all_that_compaction_left_of_a_producer() -> None:
    snapshot, rebuilt = ProducerState(), ProducerState()
    for producers, epoch in ((snapshot, 3), (rebuilt, 2)):
        data = batch(1, producer_id=7, sequence=0, producer_epoch=epoch)
        producers.update(read_header(data), 0)
    assert not [*snapshot_faults(snapshot, rebuilt, 0, compacted=True)]
    assert [*snapshot_faults(snapshot, rebuilt, 0, compacted=False)]
    assert [*snapshot_faults(rebuilt, snapshot, 0, compacted=True)]
