from __future__ import annotations

import pytest

from ottla.core.errors import DecodeError
from ottla.record.batch import read_header
from ottla.record.build import build_batch
from ottla.record.control import ControlRecordType, control_record_key, end_transaction_batch
from storage.producers import markers
from storage.producers.markers import Marker, note_batch, read_marker
from storage.producers.state import ProducerState
from tests.support.storage.disk import Disk, append, batch, marker


def test_a_marker_is_read() -> None:
    data = marker(7, commit=False)
    assert read_marker(data, 0, read_header(data)) == Marker(ControlRecordType.ABORT, 7, 0)


def test_other_batches_are_no_markers() -> None:
    data = batch(producer_id=7, sequence=0)
    assert read_marker(data, 0, read_header(data)) is None
    leader_change = build_batch(
        [(control_record_key(ControlRecordType.LEADER_CHANGE), b"", (), 1)], control=True
    )
    assert read_marker(leader_change, 0, read_header(leader_change)) is None
    other = build_batch(
        [(control_record_key(ControlRecordType.KRAFT_VERSION), b"", (), 1)],
        control=True, producer_id=7, producer_epoch=0,
    )  # fmt: skip
    assert read_marker(other, 0, read_header(other)) is None


def test_a_malformed_marker_is_refused() -> None:
    broken = build_batch([(b"", b"", (), 1)], control=True, producer_id=7, producer_epoch=0)
    with pytest.raises(DecodeError):
        read_marker(broken, 0, read_header(broken))


def test_noting_a_transaction() -> None:
    state = ProducerState()
    data = read_header(batch(producer_id=7, sequence=0, transactional=True))
    note_batch(state, data, None, 1)
    assert state.first_undecided_offset(0) == 0
    end = read_header(marker(7))
    end.base_offset = 1
    note_batch(state, end, Marker(ControlRecordType.COMMIT, 7, 1), 1)
    assert state.first_undecided_offset(2) is None
    producer = state.get(7)
    assert producer is not None
    assert producer.coordinator_epoch == 7


def test_batches_without_a_producer_leave_no_trace() -> None:
    state = ProducerState()
    note_batch(state, read_header(batch()), None, 1)
    control = read_header(marker(7))
    note_batch(state, control, None, 1)  # a control batch of another kind
    assert len(state) == 0


@pytest.mark.parametrize("producer_ids", [(3, 9), (9, 3)])
def test_the_oldest_open_transaction_limits_readers_after_a_restart(producer_ids) -> None:
    disk = Disk()
    log = disk.open()
    for producer_id in producer_ids:
        append(log, batch(producer_id=producer_id, sequence=0, transactional=True), internal=True)
    assert disk.restart().producers.first_undecided_offset(2) == 0


def test_the_quick_reading_of_a_marker_agrees_with_the_general_one(monkeypatch):
    def read_all():
        usual = b"gap" + bytes(marker(7))
        changed = [
            usual[:at] + bytes([byte]) + usual[at + 1 :]
            for at in range(3, len(usual))
            for byte in (0, 1, 2, 0x31, 0xFF)
        ]
        for data in (usual, usual[:-1], *changed):
            try:
                yield read_marker(data, 3, read_header(data, 3))
            except DecodeError as error:
                yield str(error)

    quick = [*read_all()]
    monkeypatch.setattr(markers, "_CONTROL_TYPE_BY_USUAL_START", {})
    assert quick == [*read_all()]
    assert quick[0] == Marker(ControlRecordType.COMMIT, 7, 0)


def test_a_coordinators_marker_needs_no_general_parser(monkeypatch):
    monkeypatch.delattr(markers, "iter_records")
    data = end_transaction_batch(7, 0, 5, is_commit=False, timestamp_ms=1)
    assert read_marker(data, 0, read_header(data)) == Marker(ControlRecordType.ABORT, 5, 0)
