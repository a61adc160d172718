"""Turns a report of `ottla top` into lines of text or into JSON.

`width` is the terminal's number of columns, or None for a pipe, in which only keys are shortened.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from ottla.cli.terminal.fitted_table import shorten, table_lines, width_of
from ottla.cli.terminal.output import visible
from ottla.core.text.units import bytes_text
lazy from ottla.cli.cluster.top_report import TopReport
lazy from ottla.client.inspection.activity import PartitionActivity, TopicActivity
lazy from ottla.protocol.calls.clients import ClientRow
lazy from ottla.record.json_format import bytes_field
lazy from ottla.tools.search import Shown
lazy from ottla.tools.search.hot_keys import KeySample, KeyShare

_CLIENT_FIGURES: Final = (
    "#CONN",
    "#NEW/s",
    "#IN/s",
    "#OUT/s",
    "#REQ/s",
    "#ERR/s",
    "#THROT",
    "#LOOP",
)
_LOG_FIGURES: Final = ("#IN/s", "#RECORDS/s", "#SIZE")
_KEY_CHARACTERS_MAX: Final = 200
_KEY_PARTITIONS_MAX: Final = 3
_KEY_TABLE_WIDTH_IN_PIPE: Final = 100
_UNKNOWN: Final = "?"


def report_lines(report: TopReport, count: int, width: int | None) -> list[str]:
    """Return the report's tables with at most `count` rows each, and without its warnings."""
    tables = []
    if report.clients is not None:
        tables.append(_client_lines(report.clients[:count], width))
    if report.topics:
        tables.append(_topic_lines(report.topics[:count], width))
    if report.partitions:
        tables.append(_partition_lines(report.partitions[:count], width))
    else:
        tables.append(["There is no topic that you may describe."])
    if report.sample is not None:
        lines = _key_lines(report.keys[:count], report.records_per_second, width)
        tables.append([*lines, *_sample_lines(report.sample, report.records_per_second)])
    return [line for table in tables for line in ("", *table)][1:]


def warning_lines(report: TopReport) -> list[str]:
    """Return one line for each thing that the report lacks."""
    missing_brokers = [
        f"broker {broker_id} did not report: {reason}"
        for broker_id, reason in sorted(report.not_reported.items())
    ]
    return [f"warning: {visible(text)}" for text in (*missing_brokers, *report.warnings)]


def report_json(report: TopReport, *, is_of_topic: bool) -> dict[str, Any]:
    """Return the report for --json. A part that the user may not see is None."""
    parts = _keys_json(report) if is_of_topic else _cluster_json(report)
    return parts | {
        "partitions": [asdict(row) for row in report.partitions],
        "not_reported": [
            {"broker_id": broker_id, "reason": reason}
            for broker_id, reason in sorted(report.not_reported.items())
        ],
        "warnings": report.warnings,
    }


def _cluster_json(report: TopReport) -> dict[str, Any]:
    return {
        "clients": None if report.clients is None else [asdict(row) for row in report.clients],
        "topics": [asdict(row) for row in report.topics or ()],
    }


def _keys_json(report: TopReport) -> dict[str, Any]:
    if report.sample is None:
        return {"keys": None, "sample": None}
    keys = [
        bytes_field("key", key.record.key)
        | {
            "key_decoded": None if key.record.key is None else shown.text,
            "share": key.share,
            "records_per_second": key.share * report.records_per_second,
            "records_read": key.record_count,
            "partitions": sorted(key.partitions),
        }
        for key, shown in report.keys
    ]
    sample = {
        "records_read": report.sample.record_count,
        "partitions_read": report.sample.partition_count,
        "covered_share": report.sample.covered_share,
        "weighted_by": "rate" if report.records_per_second else "size",
    }
    return {"keys": keys, "sample": sample}


def _client_lines(clients: Sequence[ClientRow], width: int | None) -> list[str]:
    """Return one line for each client if that fits, and otherwise two."""
    lines = table_lines(
        ("CLIENT ID", "USER", "ADDRESS", "SOFTWARE", *_CLIENT_FIGURES),
        [(_name(row.client_id), *_origin(row), *_client_figures(row)) for row in clients],
    )
    if width is None or max(map(width_of, lines)) <= width:
        return lines
    heading, *figure_lines = table_lines(
        ("CLIENT ID", *_CLIENT_FIGURES),
        [(_name(row.client_id), *_client_figures(row)) for row in clients],
        width,
    )
    lines = [heading]
    for row, figures in zip(clients, figure_lines, strict=True):
        user, address, software = map(visible, _origin(row))
        origin = f"  user {shorten(user, width // 4)} at {address}, "
        lines += [figures, origin + shorten(software, width - width_of(origin))]
    return lines


def _origin(row: ClientRow) -> tuple[str, str, str]:
    return _name(row.user), _name(row.address), _name(row.software)


def _name(name: str | None) -> str:
    return "(others)" if name is None else name or "-"


def _client_figures(row: ClientRow) -> tuple[str, ...]:
    return (
        f"{row.connections:,}",
        _rate(row.new_connections_per_second),
        bytes_text(row.bytes_in_per_second),
        bytes_text(row.bytes_out_per_second),
        _rate(row.requests_per_second),
        _rate(row.errors_per_second),
        f"{row.throttled_ms_per_second / 1000:.0%}",
        f"{row.loop_share:.1%}",
    )


def _topic_lines(topics: Sequence[TopicActivity], width: int | None) -> list[str]:
    def partitions(row: TopicActivity) -> str:
        known_count = row.partition_count - row.unknown_partition_count
        total = f"{row.partition_count:,}"
        return f"{known_count:,} of {total}" if row.unknown_partition_count else total

    rows = [(row.topic, partitions(row), *_log_figures(row)) for row in topics]
    return table_lines(("TOPIC", "#PARTITIONS", *_LOG_FIGURES), rows, width)


def _partition_lines(partitions: Sequence[PartitionActivity], width: int | None) -> list[str]:
    rows = [
        (
            f"{row.topic}-{row.partition}",
            "none" if row.leader_id is None else str(row.leader_id),
            *_log_figures(row),
        )
        for row in partitions
    ]
    return table_lines(("PARTITION", "#LEADER", *_LOG_FIGURES), rows, width)


def _log_figures(row: TopicActivity | PartitionActivity) -> tuple[str, str, str]:
    if row.size_bytes is None:
        return _UNKNOWN, _UNKNOWN, _UNKNOWN
    return (
        bytes_text(row.bytes_per_second or 0),
        _rate(row.records_per_second or 0),
        bytes_text(row.size_bytes),
    )


def _key_lines(
    keys: Sequence[tuple[KeyShare, Shown]], records_per_second: float, width: int | None
) -> list[str]:
    rows = [
        (
            _key_text(shown),
            f"{key.share:.1%}",
            _rate(key.share * records_per_second),
            f"{key.record_count:,}",
            _partitions_text(key.partitions),
        )
        for key, shown in keys
    ]
    columns = ("KEY", "#SHARE", "#RECORDS/s", "#READ", "PARTITION")
    return table_lines(columns, rows, width or _KEY_TABLE_WIDTH_IN_PIPE) if rows else []


def _key_text(shown: Shown) -> str:
    if shown.kind == "null":
        return "(no key)"
    text, is_truncated = shown.line(_KEY_CHARACTERS_MAX)
    return f"{text}…" if is_truncated else text or "(empty)"


def _partitions_text(partitions: set[int]) -> str:
    if len(partitions) > _KEY_PARTITIONS_MAX:
        return f"in {len(partitions)} partitions"
    return ", ".join(map(str, sorted(partitions)))


def _sample_lines(sample: KeySample, records_per_second: float) -> list[str]:
    if not sample.record_count:
        return ["No record was read, so there are no keys to rank."]
    records = f"{sample.record_count:,} record{'s' * (sample.record_count != 1)}"
    partitions = f"{sample.partition_count} partition{'s' * (sample.partition_count != 1)}"
    weight = "traffic" if records_per_second else "size"
    coverage = f"{sample.covered_share:.0%} of the {weight}"
    lines = [f"Read the newest {records} of {partitions} with {coverage}."]
    if not records_per_second:
        lines.append("The topic is idle, so each partition weighs by its size.")
    return lines


def _rate(value: float) -> str:
    """Format a rate, with one decimal if it is small. Only a rate of zero is shown as 0."""
    return f"{max(value, 0.1):.1f}" if 0 < value < 9.95 else f"{value:,.0f}"
