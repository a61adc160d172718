"""Decodes the records of __consumer_offsets with Kafka's schemas.

key     kind int16 | body
value   version int16 | body
"""

from __future__ import annotations

import dataclasses
import importlib
import json
from typing import Any, Final

from ottla.core.errors import DecodeError
from ottla.core.identifiers import uuid_text
from ottla.protocol.message import Message
from ottla.tools.search.shown import FormatError

_RECORD_KINDS: Final = {
    0: "offset_commit",
    1: "offset_commit",
    2: "group_metadata",
    3: "consumer_group_metadata",
    5: "consumer_group_member_metadata",
    6: "consumer_group_target_assignment_metadata",
    7: "consumer_group_target_assignment_member",
    8: "consumer_group_current_member_assignment",
    10: "share_group_member_metadata",
    11: "share_group_metadata",
    12: "share_group_target_assignment_metadata",
    13: "share_group_target_assignment_member",
    14: "share_group_current_member_assignment",
    15: "share_group_state_partition_metadata",
    16: "consumer_group_regular_expression",
    17: "streams_group_metadata",
    19: "streams_group_member_metadata",
    20: "streams_group_target_assignment_metadata",
    21: "streams_group_target_assignment_member",
    22: "streams_group_current_member_assignment",
    23: "streams_group_topology",
}


def decode_key(key: bytes) -> str:
    """Return a record's key as JSON. Raises FormatError if it cannot be decoded."""
    kind = _record_kind(key)
    return json.dumps({"type": kind, **_decode(f"{kind}_key", key)}, ensure_ascii=False)


def decode_value(key: bytes, value: bytes) -> str:
    """Return a record's value as JSON. Raises FormatError if it cannot be decoded."""
    fields = _decode(f"{_record_kind(key)}_value", value)
    if fields.get("protocol_type") == "consumer":  # other protocols have their own formats
        for member in fields["members"]:
            for name in ("subscription", "assignment"):
                if member[name]:
                    member[name] = _decode(f"consumer_protocol_{name}", bytes.fromhex(member[name]))
    return json.dumps(fields, ensure_ascii=False)


def _record_kind(key: bytes) -> str:
    kind = _RECORD_KINDS.get(int.from_bytes(key[:2])) if len(key) >= 2 else None
    if kind is None:
        raise FormatError("the key is of no kind that Kafka's group coordinator writes")
    return kind


def _decode(name: str, data: bytes) -> Any:
    module = importlib.import_module(f"ottla.protocol.messages.{name}")
    message: type[Message] = getattr(module, name.title().replace("_", ""))
    try:
        return _to_json_value(message.decode(data, int.from_bytes(data[:2]), 2), "")
    except DecodeError as error:
        raise FormatError(f"the record cannot be decoded: {error}") from None


def _to_json_value(value: Any, name: str) -> Any:
    if dataclasses.is_dataclass(value):
        names = (field.name for field in dataclasses.fields(value))
        return {
            field_name: _to_json_value(getattr(value, field_name), field_name)
            for field_name in names
        }
    if isinstance(value, list):
        return [_to_json_value(item, name) for item in value]
    if isinstance(value, bytes):
        return uuid_text(value) if name.endswith(("_id", "_ids")) else value.hex()
    return value
