"""Finds the format and the imports of a schema without the format's libraries. Pure."""

from __future__ import annotations

import contextlib
import json
import re
from pathlib import PurePath
from typing import Final

from ottla.core.errors import ConfigError

_FORMAT_BY_FILE_SUFFIX: Final = {".avsc": "AVRO", ".avro": "AVRO", ".proto": "PROTOBUF"}
_AVRO_TYPES: Final = ("record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
_JSON_KEYWORDS: Final = frozenset(
    {"$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"}
)
_PROTOBUF_SOURCE_PATTERN: Final = re.compile(
    r"^[ \t]*(?:(?:syntax|edition)\s*=|(?:message|enum)\s+\w)", re.M
)
_PROTOBUF_IMPORT_PATTERN: Final = re.compile(
    r"""(?:^|;)[ \t]*import\s+(?:public\s+|weak\s+)?["']([^"']+)""", re.M
)


def kind_of(text: str, name: str) -> str | None:
    """Return the format of a schema, given its text and the name of its file.

    Returns None if the text can be either Avro or JSON Schema.
    """
    if kind := _FORMAT_BY_FILE_SUFFIX.get(PurePath(name).suffix.lower()):
        return kind
    if _PROTOBUF_SOURCE_PATTERN.search(text):
        return "PROTOBUF"
    with contextlib.suppress(RecursionError):
        try:
            document = json.loads(text)
        except ValueError as error:
            raise ConfigError(f"{name} is neither JSON nor Protobuf: {error}") from None
        if isinstance(document, str | list):
            return "AVRO"
        if isinstance(document, dict) and document.get("type") in _AVRO_TYPES:
            return "AVRO"
        if isinstance(document, dict) and (
            document.get("type") == "object" or _JSON_KEYWORDS & {*document}
        ):
            return "JSON"
    return None


def imports_of(kind: str, text: str) -> set[str]:
    """Return the files that a Protobuf schema imports, except those of Protobuf itself."""
    paths = _PROTOBUF_IMPORT_PATTERN.findall(text) if kind == "PROTOBUF" else []
    return {path for path in paths if not path.startswith("google/protobuf/")}
