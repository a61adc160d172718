"""Turns JSON that a user wrote into a key or value, as a registry's serializer would. Pure."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass
from typing import Any

from ottla.schemas.formats import Codec, InvalidValue, Undecided, UndecidedValue
from ottla.schemas.json_numbers import parse_decimal
from ottla.schemas.json_source import excerpt
from ottla.schemas.wire import frame


@dataclass(frozen=True, slots=True)
class Encoder:
    """Serializes JSON text with one registered schema version, in Confluent's wire format."""

    subject: str
    version: int
    id: int
    schema: Codec

    def encode(self, text: bytes) -> bytes:
        """Encode JSON text with the schema, and put the schema id before it.

        Raises InvalidValue, with a message that can follow the words "the value".
        """
        text = text.removeprefix(b"\xef\xbb\xbf").strip()
        try:
            value = _parse(text.decode())
        except InvalidValue:
            raise
        except (ValueError, RecursionError) as error:
            hint = "" if text[:1] in b'{["' else "; a string needs double quotes"
            raise InvalidValue(f"is not JSON ({error}){hint}") from None
        try:
            if self.schema.kind != "JSON":
                return frame(self.id, self.schema.encode(value))
            # Send the user's text unchanged, so that its numbers keep all digits.
            self.schema.validate(text)
            return frame(self.id, text)
        except Undecided as error:
            raise UndecidedValue(
                f"could not be checked for subject '{self.subject}': {error}"
            ) from None
        except InvalidValue as error:
            raise InvalidValue(
                f"does not fit version {self.version} of subject '{self.subject}': {error}"
            ) from None


def _parse(text: str) -> Any:
    """Parse JSON with all digits. Raises InvalidValue if an object has a field twice.

    Readers disagree on which of the two counts, and a schema checks only one.
    """
    repeated: list[tuple[dict[str, Any], str]] = []

    def to_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(json_object := dict(pairs)) < len(pairs):
            [(name, _)] = Counter(name for name, _ in pairs).most_common(1)
            # Keep the last such object. An earlier one may be inside a field that was replaced.
            repeated[:] = [(json_object, name)]
        return json_object

    value = json.loads(text, parse_float=parse_decimal, object_pairs_hook=to_object)
    for json_object, name in repeated:
        path = f"${_path_to(json_object, value)}"[-300:].encode(errors="replace").decode()
        raise InvalidValue(
            f"contains the field {excerpt(name)} more than once at {path}; remove one"
        )
    return value


def _path_to(target: object, value: Any) -> str | None:
    """Return the path of the object `target` inside `value`, or None if it is not there."""
    if value is target:
        return ""
    if isinstance(value, dict | list):
        for key, member in value.items() if isinstance(value, dict) else enumerate(value):
            if (rest := _path_to(target, member)) is not None:
                return (f".{key}" if isinstance(key, str) else f"[{key}]") + rest
    return None
