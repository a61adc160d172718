"""An export that cannot read a batch reports the reason."""

from contextlib import nullcontext

import pytest

from broker.web.console import exporting
from ottla.record.compression import Compression, TooLarge
from ottla.tools.search import Scan
from tests.support.client.fake_topic import FakeLog, batch, record


def export_of(*values):
    batches = [batch([record(v, offset=n)], Compression.GZIP) for n, v in enumerate(values)]
    log = FakeLog([batches])
    log.batch_bytes_max = 1_000
    return exporting._stream_export(
        nullcontext(), Scan(log, log.whole()), b"", lambda found: b"".join(r.value for r in found)
    )


def test_an_export_that_begins_with_too_large_a_batch_fails_before_its_first_byte():
    with pytest.raises(TooLarge):
        next(export_of(bytes(2_000)))


def test_an_export_that_breaks_off_logs_the_reason(caplog):
    chunks = export_of(b"small", bytes(2_000))
    assert next(chunks) == b"small"
    with pytest.raises(TooLarge):
        next(chunks)
    assert "offsets 1 to 1 of topic 't'" in caplog.text
