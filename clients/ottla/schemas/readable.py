"""Formats a schema for people to read. Pure."""

from __future__ import annotations

import json
from typing import Final

KIND_NAMES: Final = {"AVRO": "Avro", "JSON": "JSON Schema", "PROTOBUF": "Protobuf"}
INDENTED_CHARACTERS_MAX: Final = 4_000_000


def readable(kind: str, text: str) -> str:
    """Return a schema with its JSON indented, since a registry stores JSON on one line."""
    if kind == "PROTOBUF":
        return text.rstrip()
    pieces, size = [], 0
    try:
        for piece in json.JSONEncoder(indent=2, ensure_ascii=False).iterencode(json.loads(text)):
            pieces.append(piece)
            if (size := size + len(piece)) > INDENTED_CHARACTERS_MAX:
                return text
    except ValueError, RecursionError:
        return text
    return "".join(pieces)
