"""Decode the OTLP metrics that a client sent (MetricsData of opentelemetry-proto). Pure.

    MetricsData → ResourceMetrics (resource) → ScopeMetrics → Metric (name) → data points

Only gauges and sums are read. Histograms and summaries are left out, since no Kafka client sends
them. Any client can send bytes, so both the decompressed size and the number of messages that are
read have a limit.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from google.protobuf.message import DecodeError as ProtobufError
from opentelemetry.proto.metrics.v1.metrics_pb2 import AggregationTemporality, MetricsData

from ottla.core.errors import DecodeError
from ottla.record.compression import Compression, decompress

MESSAGES_MAX: Final = 20_000
"""How many protobuf messages of a push are read, from resources to points."""
NAME_CHARACTERS_MAX: Final = 200
ATTRIBUTES_MAX: Final = 16
VALUE_CHARACTERS_MAX: Final = 255

Attributes = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class DataPoint:
    """One number. `is_delta` means that it is added to the previous value."""

    name: str
    attributes: Attributes
    value: float
    is_counter: bool
    is_delta: bool


@dataclass(slots=True)
class DecodedPush:
    """The content of one push."""

    points: list[DataPoint] = field(default_factory=list)
    resource: dict[str, str] = field(default_factory=dict)
    left_out: int = 0
    """The number of dropped points: those that exceed a limit, are neither gauges nor sums, or were
    not requested.
    """


def decode_push(
    payload: bytes,
    codec: Compression,
    size_max: int,
    wants: Callable[[str], bool],
    points_max: int,
) -> DecodedPush:
    """Return the requested metrics in `payload`, without NaN and infinities.

    Raises DecodeError, or its subclass TooLarge if the decompressed payload has more than
    `size_max` bytes.
    """
    message = MetricsData()
    try:
        message.ParseFromString(decompress(payload, codec, size_max))
    except ProtobufError as error:
        raise DecodeError(f"the payload contains no OTLP metrics: {error}") from None
    decoded = DecodedPush()
    message_count = 0
    for resource in message.resource_metrics:
        decoded.resource.update(_attributes(resource.resource.attributes))
        for scope in resource.scope_metrics:
            for metric in scope.metrics:
                message_count += _read_metric(
                    metric, wants, points_max, decoded, MESSAGES_MAX - message_count
                )
                if message_count >= MESSAGES_MAX:
                    return decoded
            message_count += 1
        message_count += 1
        if message_count >= MESSAGES_MAX:
            return decoded
    return decoded


def _read_metric(
    metric: Any,
    wants: Callable[[str], bool],
    points_max: int,
    decoded: DecodedPush,
    messages_max: int,
) -> int:
    """Read one metric. Return the number of messages that were read."""
    kind = metric.WhichOneof("data")
    if kind not in ("gauge", "sum"):
        decoded.left_out += kind is not None
        return 1
    data = getattr(metric, kind)
    if len(metric.name) > NAME_CHARACTERS_MAX or not wants(metric.name):
        decoded.left_out += len(data.data_points)
        return 1
    is_sum = kind == "sum"
    message_count = 1
    for point in data.data_points:
        message_count += 1
        if message_count > messages_max:
            break
        value = _point_value(point)
        if value is None:
            continue
        if len(decoded.points) >= points_max:
            decoded.left_out += 1
            continue
        decoded.points.append(
            DataPoint(
                metric.name,
                tuple(_attributes(point.attributes)),
                value,
                is_sum and data.is_monotonic,
                is_sum
                and data.aggregation_temporality
                == AggregationTemporality.AGGREGATION_TEMPORALITY_DELTA,
            )
        )
    return message_count


def _point_value(point: Any) -> float | None:
    kind = point.WhichOneof("value")
    value = None if kind is None else getattr(point, kind)
    return value if value is not None and math.isfinite(value) else None


def _attributes(attributes: Iterable[Any]) -> Iterator[tuple[str, str]]:
    """Return the first ATTRIBUTES_MAX attributes, as text. Structured values are left out."""
    for number, attribute in enumerate(attributes):
        if number >= ATTRIBUTES_MAX:
            return
        kind = attribute.value.WhichOneof("value")
        if kind in ("string_value", "int_value", "double_value", "bool_value"):
            value = getattr(attribute.value, kind)
            text = str(value).lower() if kind == "bool_value" else str(value)
            yield attribute.key[:NAME_CHARACTERS_MAX], text[:VALUE_CHARACTERS_MAX]
