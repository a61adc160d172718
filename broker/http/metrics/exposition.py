"""Encodes metrics in the text formats of Prometheus, in small pieces. This module does no I/O.

The caller lets the event loop run between two pieces, and no piece takes more than a millisecond to
encode. prometheus_client would write a whole page at once, at 5 to 20 µs a line. This module
therefore uses the library only for the labels of each series and for the *head* (the comment lines)
of each metric family, and caches both for the next scrape. The head is part of a family's first
piece:

    # HELP ottla_partitions Replicas on this broker.       the head, only of the first piece
    # TYPE ottla_partitions gauge
    ottla_partitions{role="leader"} 3.0
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from itertools import islice
from math import isfinite
from typing import Final, TypeAlias

from prometheus_client.core import Metric, Sample
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from broker.http.metrics.families import (
    Family,
    FixedFamiliesCollector,
    HighCardinalityFamily,
    label_text,
)

METRIC_UNIT_SUFFIXES: Final = ("seconds", "bytes", "records")
SAMPLES_PER_CHUNK: Final = 20
HIGH_CARDINALITY_CHUNK_LINES: Final = 50
"""The most samples of a `HighCardinalityFamily` in one piece."""
FAMILY_HEADER_CACHE_SIZE: Final = 1_000
"""How many heads are cached. This exceeds the number of families in both formats."""

Encoder: TypeAlias = Callable[[Collector], bytes]

_EOF_LINE: Final = b"# EOF\n"  # the end of an OpenMetrics page
_format_float: Final[Callable[[float], str]] = (
    floatToGoString  # the function has no type annotations
)

# Matches the parameters that are removed from an Accept header before the library reads it. The
# library fails on a malformed version such as "version=x", and the escapings "dots" and "values"
# would change names that need no escaping.
_IGNORED_ACCEPT_PARAMETERS: Final = re.compile(
    r";(?!\s*(?:version=\d{1,3}\.\d{1,3}\.\d{1,3}|escaping=allow-utf-8)\s*(?:[;,]|$))[^;,]*",
    re.ASCII,
)


@lru_cache(32)
def negotiate_format(accept: str | None) -> tuple[Encoder, str]:
    """Return the library's encoder and content type for the header `accept`."""
    return choose_encoder(_IGNORED_ACCEPT_PARAMETERS.sub("", accept or ""))


def encode_page_in_chunks(families: Iterable[Family | None], encode: Encoder) -> Iterator[bytes]:
    """Yield the page in pieces. A None among the families becomes an empty piece."""
    for family in families:
        if family is None:
            yield b""
        elif isinstance(family, HighCardinalityFamily):
            yield from _encode_high_cardinality_family(family, encode)
        else:
            yield from _encode_family(family, encode)
    # An empty registry encodes to the end marker of the page, if the format has one.
    yield encode(FixedFamiliesCollector())


def _encode_family(family: Metric, encode: Encoder) -> Iterator[bytes]:
    piece = _encode_family_head(family.name, family.documentation, family.type, encode)
    samples = family.samples
    for start in range(0, len(samples), SAMPLES_PER_CHUNK):
        yield (
            piece
            + "".join(map(_format_sample, samples[start : start + SAMPLES_PER_CHUNK])).encode()
        )
        piece = b""
    if piece:
        yield piece


def _format_sample(sample: Sample) -> str:
    labels = f"{{{label_text(*sample.labels.items())}}}" if sample.labels else ""
    return f"{sample.name}{labels} {_format_float(sample.value)}\n"


def _encode_high_cardinality_family(
    family: HighCardinalityFamily, encode: Encoder
) -> Iterator[bytes]:
    head = family.head
    yield _encode_family_head(head.name, head.documentation, head.type, encode)
    name = head.name + ("_total" if head.type == "counter" else "")
    samples = iter(family.samples)
    while chunk := list(islice(samples, HIGH_CARDINALITY_CHUNK_LINES)):
        yield "".join(
            [
                f"{name}{{{labels}}} {value if isfinite(value) else _format_float(value)}\n"
                for labels, value in chunk
            ]
        ).encode()


@lru_cache(FAMILY_HEADER_CACHE_SIZE)
def _encode_family_head(name: str, documentation: str, kind: str, encode: Encoder) -> bytes:
    """Return the lines that precede the samples of a family."""
    unit = name.rpartition("_")[2]
    family = Metric(name, documentation, kind, unit if unit in METRIC_UNIT_SUFFIXES else "")
    return encode(FixedFamiliesCollector(family)).removesuffix(_EOF_LINE)
