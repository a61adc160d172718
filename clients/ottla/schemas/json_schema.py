"""Implements `Schema` for JSON Schema, drafts 4 to 2020-12.

A schema that names no draft is of draft 7, unless it uses the keywords of a later draft. Printing a
schema and decoding a value need no library. Validation and compatibility checks use a *graph*, the
schema with all references resolved (json_schema_graph.py). It is built at first use.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Any, Final, NoReturn

from ottla.schemas.formats import (
    Incompatibility,
    InvalidSchema,
    InvalidValue,
    MissingLibrary,
    Schema,
    Undecided,
    UndecidedValue,
    needing_libraries,
)
from ottla.schemas.json_numbers import parse_decimal
from ottla.schemas.json_source import dump, excerpt, load
lazy from ottla.schemas.json_schema_graph import Subschema
lazy from ottla.schemas.json_schema_patterns import Patterns
lazy from ottla.schemas.json_schema_validation import Validator

_LONE_SURROGATE_PATTERN: Final = re.compile(
    r"(\\\\|\\ud[89ab]\w\w\\ud[c-f]\w\w)|\\ud[89a-f][0-9a-f]{2}", re.I
)
"""Matches the escape of a lone surrogate. Group 1 matches what must stay unchanged: an escaped
backslash, or a complete pair.

JSON allows such a half, but the validator cannot read it.
"""


def parse(text: str, references: Mapping[str, str]) -> JsonSchema:
    return JsonSchema(
        _parse_document(text),
        {name: _parse_document(source) for name, source in references.items()},
    )


class JsonSchema(Schema):
    kind = "JSON"

    def __init__(self, document: Any, references: dict[str, Any]) -> None:
        self._document = document
        self._references = references
        self._graph_or_error: tuple[Subschema, Patterns] | str | None = None
        self._validator: Validator | None = None

    def text(self, normalize: bool = False) -> str:
        return dump(self._document, sort=normalize)

    def check(self, *, defaults: bool = True) -> None:
        self._graph()

    def incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        if not isinstance(writer, JsonSchema):
            return self._format_mismatch(writer)
        try:
            graphs = self._graph(), writer._graph()
        except MissingLibrary, Undecided:
            raise
        except InvalidSchema as error:  # Another registry may have stored an invalid schema.
            reason = f"one of the two schemas is not valid: {error}"
            return [Incompatibility("$", reason, "delete that version, or use compatibility NONE")]
        with needing_libraries(self.kind):
            from ottla.schemas.json_schema_compatibility import incompatibilities  # noqa: PLC0415
        return incompatibilities(*graphs)

    def encode(self, value: Any) -> bytes:
        try:
            text = json.dumps(
                value, ensure_ascii=False, separators=(",", ":"), default=_exact_float
            )
            payload = text.encode()
        except (ValueError, TypeError, RecursionError) as error:
            raise InvalidValue(f"the value is not JSON: {str(error)[:200]}") from None
        self.validate(payload)
        return payload

    def decode(self, payload: bytes) -> str:
        """Return the payload as text if it is JSON, even if it violates the schema."""
        value_of(payload)
        return str(payload, "utf-8-sig")

    def validate(self, payload: bytes) -> None:
        value = value_of(payload)
        if self._validator is None:
            try:
                with needing_libraries(self.kind):
                    from ottla.schemas.json_schema_validation import Validator  # noqa: PLC0415
                self._validator = Validator(*self._graph())
            except Undecided as error:
                raise UndecidedValue(str(error)) from None
            except InvalidSchema as error:
                raise InvalidValue(f"the value cannot be checked: {error}") from None
        self._validator.validate(value, len(payload))

    def _graph(self) -> tuple[Subschema, Patterns]:
        """Return the graph's root and its compiled patterns.

        Raises InvalidSchema. The graph is cached, and so is the error message of an invalid schema.
        """
        if self._graph_or_error is None:
            with needing_libraries(self.kind):
                from ottla.schemas.json_schema_graph import link  # noqa: PLC0415
            try:
                self._graph_or_error = link(self._document, self._references)
            except Undecided:
                raise
            except InvalidSchema as error:
                self._graph_or_error = str(error)
        if isinstance(self._graph_or_error, str):
            raise InvalidSchema(self._graph_or_error)
        return self._graph_or_error


def _parse_document(text: str) -> Any:
    document = load(text)
    if not isinstance(document, dict | bool):
        raise InvalidSchema(f"a JSON Schema is an object, true or false, not {excerpt(document)}")
    return document


def value_of(payload: bytes) -> Any:
    """Parse a payload for a `Validator`, keeping all digits of its numbers. Raises InvalidValue."""
    try:
        text = str(payload, "utf-8-sig")
        if "\\u" in text:
            text = _LONE_SURROGATE_PATTERN.sub(lambda match: match[1] or r"\ufffd", text)
        return _DECODER.decode(text)
    except (ValueError, RecursionError) as error:
        raise InvalidValue(f"the value is not JSON: {str(error)[:200]}") from None


def _reject_constant(constant: str) -> NoReturn:
    raise ValueError(f"it contains {constant}")


def _exact_float(number: Any) -> float:
    if Decimal(repr(float(number))) != number:
        raise ValueError(f"{excerpt(number)} would lose digits")
    return float(number)


_DECODER: Final = json.JSONDecoder(parse_float=parse_decimal, parse_constant=_reject_constant)
