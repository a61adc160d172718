"""A page in pieces is the page that the library writes at once."""

from __future__ import annotations

from collections.abc import Iterable

import pytest
from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.openmetrics.exposition import generate_latest as generate_open_metrics
from prometheus_client.openmetrics.parser import text_string_to_metric_families as open_metrics
from prometheus_client.parser import text_string_to_metric_families as plain_text

from broker.http.metrics.exposition import (
    HIGH_CARDINALITY_CHUNK_LINES,
    SAMPLES_PER_CHUNK,
    Encoder,
    encode_page_in_chunks,
    negotiate_format,
)
from broker.http.metrics.families import (
    Family,
    FixedFamiliesCollector,
    HighCardinalityFamily,
    add_duration_histograms,
    add_samples,
    label_text,
)
from storage.process.measures import DurationHistogram

USERS_TEXT = 'x"\\\n{} 1 # EOF'
MANY = 3 * SAMPLES_PER_CHUNK + 1
ENCODERS = [generate_latest, generate_open_metrics]


def families() -> list[Family]:
    gauge = GaugeMetricFamily("a_bytes", 'An "a" \\\n of users.', labels=["name", "other"])
    histogram = HistogramMetricFamily("c_seconds", "A c.", labels=["api"])
    return [
        add_samples(gauge, [((USERS_TEXT, 1), 2), (("y", "é"), 0.5)]),
        CounterMetricFamily("b", "A b.", 7),
        add_duration_histograms(
            histogram, [((api,), DurationHistogram()) for api in ("Fetch", "Produce")]
        ),
        GaugeMetricFamily("d", "A d without series.", labels=["name"]),
        add_samples(
            CounterMetricFamily("e", "Many.", labels=["n"]), [([n], n) for n in range(MANY)]
        ),
    ]


@pytest.mark.parametrize("encode", ENCODERS)
def test_pieces_make_the_page_of_the_library(encode: Encoder) -> None:
    whole = families()
    for family in whole:
        if family.name in ("a_bytes", "c_seconds"):  # type: ignore[union-attr]
            family.unit = family.name.rpartition("_")[2]  # type: ignore[union-attr]
    assert b"".join(encode_page_in_chunks(families(), encode)) == encode(
        FixedFamiliesCollector(*whole)
    )  # type: ignore[arg-type]


@pytest.mark.parametrize("encode", ENCODERS)
def test_a_long_family_reads_like_one_of_the_library(encode: Encoder) -> None:
    counts = [7, 0.5, 1e300, 2**53, float("inf")]
    for kind, numbers in (
        (CounterMetricFamily, counts),
        (GaugeMetricFamily, [*counts, -1, float("-inf"), float("nan")]),
    ):
        series = [((USERS_TEXT, str(index)), number) for index, number in enumerate(numbers)]
        samples = [(label_text(("b", b), ("a", a)), number) for (a, b), number in series]
        long = HighCardinalityFamily(kind("x_seconds", "An x."), (sample for sample in samples))
        short = kind("x_seconds", "An x.", labels=["a", "b"])
        for labels, number in series:
            short.add_metric(labels, number)
        assert read(encode_page_in_chunks([long], encode)) == read(
            encode_page_in_chunks([short], encode)
        )


def read(page: Iterable[bytes]) -> list[tuple[object, ...]]:
    text = b"".join(page).decode()
    parse = open_metrics if text.endswith("# EOF\n") else plain_text
    return [
        (family.type, family.unit, sample.name, sample.labels, str(float(sample.value)))
        for family in parse(text)
        for sample in family.samples
    ]


def test_a_place_to_pause_is_an_empty_piece() -> None:
    made = list(encode_page_in_chunks([None, GaugeMetricFamily("a", "An a.", 1)], generate_latest))
    assert made == [b"", b"# HELP a An a.\n# TYPE a gauge\na 1.0\n", b""]


def test_a_piece_has_few_lines() -> None:
    series = [([number], number) for number in range(MANY)]
    short = add_samples(GaugeMetricFamily("a", "An a.", labels=["n"]), series)
    made = list(encode_page_in_chunks([short], generate_latest))
    assert [piece.count(b"\na{") + piece.startswith(b"a{") for piece in made[:-1]] == [
        *[SAMPLES_PER_CHUNK] * 3,
        1,
    ]
    long = HighCardinalityFamily(
        GaugeMetricFamily("a", "An a."),
        (('n="1"', number) for number in range(2 * HIGH_CARDINALITY_CHUNK_LINES + 1)),
    )
    made = list(encode_page_in_chunks([long], generate_latest))
    assert [piece.count(b"\n") for piece in made[1:-1]] == [HIGH_CARDINALITY_CHUNK_LINES] * 2 + [1]


OPEN_METRICS = "application/openmetrics-text; version=1.0.0"
PLAIN_TEXT = "text/plain; version=0.0.4"


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        (None, PLAIN_TEXT),
        ("", PLAIN_TEXT),
        ("*/*", PLAIN_TEXT),
        ("text/html,text/plain;q=0.9", PLAIN_TEXT),
        ("application/openmetrics-text", OPEN_METRICS),
        ("application/openmetrics-text;q=0.1;version=1.0.0 ;escaping=dots", OPEN_METRICS),
        ("application/openmetrics-text;version=x;escaping=é", OPEN_METRICS),
        ("application/openmetrics-text;version=2.é", OPEN_METRICS),
        (f"application/openmetrics-text;version={'9' * 5_000}.0.0", OPEN_METRICS),
        # What Prometheus 2.42 sends.
        (
            "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;"
            "q=0.75,text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
            OPEN_METRICS,
        ),
        # What Prometheus 3 sends.
        (
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,"
            "application/openmetrics-text;version=0.0.1;q=0.5,text/plain;version=1.0.0;"
            "escaping=allow-utf-8;q=0.4,text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
            OPEN_METRICS,
        ),
    ],
)
def test_the_format_is_negotiated(accept: str | None, expected: str) -> None:
    encode, content_type = negotiate_format(accept)
    assert content_type.startswith(expected)
    assert encode(FixedFamiliesCollector()) == (b"# EOF\n" if expected is OPEN_METRICS else b"")
    family = GaugeMetricFamily("a_b", "Names are written as they are.", 1)
    assert b"\na_b 1.0\n" in encode(FixedFamiliesCollector(family))
