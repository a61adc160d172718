"""Offsets of a group within a transaction, as its coordinator appends them."""

from __future__ import annotations

from ottla.record.build import build_batch
from storage.log.log import AppendResult
from tests.support.storage.disk import Disk, append


def test_batches_of_one_transaction_are_no_retries_of_each_other() -> None:
    log = Disk().open()
    for offset, sequence in enumerate((0, 0, 0, -1)):  # the last as an earlier version wrote it
        batch = build_batch(
            [(b"group", b"offset", (), 1)],
            producer_id=7,
            producer_epoch=0,
            base_sequence=sequence,
            transactional=True,
        )
        assert append(log, memoryview(batch), internal=True) == AppendResult(
            offset, offset, -1, False
        )
