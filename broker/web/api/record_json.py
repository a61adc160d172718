"""Records as the HTTP API shows them. The fields are those of `ottla consume --json`."""

from __future__ import annotations

import base64
from typing import Any

from msgspec import Raw

from broker.web.api.models import Record, StoredHeader
from broker.web.blocking import paced
from broker.web.records.json_values import is_json
from ottla.client.fetcher import ConsumerRecord


def shown(record: ConsumerRecord, value_format: str) -> Record:
    as_base64 = value_format == "base64"
    value: dict[str, Any]
    if value_format == "json" and record.value is not None and is_json(record.value):
        # Line breaks in JSON are only spacing, and would end a server-sent event.
        value = {"value_json": Raw(record.value.translate(None, b"\r\n"))}
    else:
        value = _field("value", record.value, as_base64)
    return Record(
        topic=record.topic,
        partition=record.partition,
        offset=record.offset,
        timestamp=record.timestamp,
        headers=[
            StoredHeader(name, **_field("value", data, as_base64))
            for name, data in paced(record.headers)
        ],
        **_field("key", record.key, as_base64),
        **value,
    )


def _field(name: str, data: bytes | None, as_base64: bool) -> dict[str, Any]:
    if data is None:
        return {name: None}
    if not as_base64:
        try:
            return {name: data.decode()}
        except UnicodeDecodeError:
            pass
    return {f"{name}_base64": base64.b64encode(data).decode()}
