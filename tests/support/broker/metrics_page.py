"""What collectors report, as Prometheus reads it."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from broker.http.metrics.exposition import encode_page_in_chunks
from broker.http.metrics.families import Family


def values(families: Iterable[Family | None]) -> dict[tuple[str, ...], float]:
    """(name of the sample, values of its labels in the order of their names) → value."""
    text = b"".join(encode_page_in_chunks(families, generate_latest)).decode()
    return {
        (sample.name, *(sample.labels[name] for name in sorted(sample.labels))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
