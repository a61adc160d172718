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
        is_stored_as_text = self.schema.kind == "JSON"
        try:
            pairs_hook = None if is_stored_as_text else _reject_duplicate_keys
            value = json.loads(
                text.decode(), parse_float=parse_decimal, object_pairs_hook=pairs_hook
            )
        except InvalidValue:
            raise
        except (ValueError, RecursionError) as error:
            hint = "" if text[:1] in b'{["' else "; a string needs double quotes"
            raise InvalidValue(f"is not JSON ({error}){hint}") from None
        try:
            if not is_stored_as_text:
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


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(json_object := dict(pairs)) < len(pairs):
        [(name, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise InvalidValue(f"contains the field {excerpt(name)} more than once; remove one")
    return json_object
