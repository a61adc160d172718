"""Merges several handlers of one topic into one listener, and chooses the handler of each record.

Precedence: the first handler whose `when` matches the headers, the handler whose type has the tag
of the value, the handler with ``when={}``.

A *handler* is a user's function for records, and `when` is its option that lists required header
values. A *tag* is the value of a JSON field that identifies a type, such as ``type:
Literal["created"]``.
"""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import fields, replace
from enum import Enum
from types import NoneType, UnionType
from typing import Annotated, Any, Final, Literal, Union, get_args, get_origin

import msgspec
from msgspec import inspect as nodes

from ottla.app.codecs import Format
from ottla.app.codecs.models import is_pydantic
from ottla.app.errors import UndecodableError, reason
from ottla.app.listener import Listener
from ottla.core.errors import ConfigError

_PER_HANDLER_OPTIONS: Final = frozenset(
    {"function", "topics", "patterns", "to", "timeout", "when", "dependencies", "scopes", "others"}
) | {"outage_on"}
_HANDLER_CONDITION_ADVICE: Final = (
    'when={"type": "created"}, or types with a field such as type: Literal["created"]'
)
_decode_json_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


def merged(first: Listener, second: Listener) -> Listener:
    """Return one listener with the handlers of both.

    An option that either listener sets applies to all handlers.
    """
    names = f"the listeners {first.name} and {second.name}"
    try:
        # The object is created only to check that the handlers can be distinguished.
        Dispatch([*first.handlers, second])
    except ConfigError as error:
        topic = min(first.topics, default=None) or first.patterns[0].pattern
        raise ConfigError(
            f"{names} would each receive only a part of the topic {topic}; pass group= to one if "
            f"both need every record. To divide the records: {error}"
        ) from None
    options: dict[str, Any] = {}
    for field in fields(Listener):
        if field.name in _PER_HANDLER_OPTIONS:
            continue
        first_value, second_value = getattr(first, field.name), getattr(second, field.name)
        # Equal tuples count as the same only if their classes match too. `<=` means "implies".
        is_same = first_value == second_value and isinstance(first_value, tuple) <= (
            type(first_value) is type(second_value)
        )
        if is_same or _is_default(second_value, field.default):
            options[field.name] = first_value
        elif _is_default(first_value, field.default):
            options[field.name] = second_value
        else:
            raise ConfigError(
                f"{names} share a topic, and so the option {field.name}; set it on one of them"
            )
    others = tuple(replace(handler, **options) for handler in (*first.others, second))
    return replace(first, **options, others=others)


def _is_default(value: object, default: object) -> bool:
    return value == default and type(value) is type(default)


class Dispatch:
    """Chooses the handler of each record.

    The constructor raises ConfigError if nothing distinguishes the handlers.
    """

    def __init__(self, handlers: Sequence[Listener]) -> None:
        if any(handler.batch is not None for handler in handlers):
            raise ConfigError("a batch goes to one handler; annotate it as list[A | B]")
        conditions = [handler.when for handler in handlers if handler.when is not None]
        if any(conditions.count(condition) > 1 for condition in conditions):
            raise ConfigError("give each handler a different when=")
        self._by_headers = [
            (index, [(name, _to_bytes(value)) for name, value in handler.when.items()])
            for index, handler in enumerate(handlers)
            if handler.when
        ]
        # The handler that requires the most headers is tried first.
        self._by_headers.sort(key=lambda pair: -len(pair[1]))
        self.reads_headers = bool(self._by_headers)
        self._fallback_handler = next(
            (index for index, handler in enumerate(handlers) if handler.when == {}), None
        )
        self._ignores_unknown = handlers[0].ignore_unknown
        typed = {index: handler for index, handler in enumerate(handlers) if handler.when is None}
        self._field: str | None = None
        self._by_tag: dict[object, int] = {}
        if typed:
            self._field, self._by_tag = _handlers_by_discriminator(typed)

    def choose(self, headers: dict[str, bytes | None], value: bytes | None) -> int | None:
        """Return the index of the record's handler, or None to skip the record.

        Raises UndecodableError.
        """
        for index, required_headers in self._by_headers:
            if all(headers.get(name) == text for name, text in required_headers):
                return index
        tag = None
        if self._field is not None:
            try:
                tag = _read_discriminator(self._field, value)
            except UndecodableError:
                if self._fallback_handler is None:
                    raise
            if (tagged_handler := self._by_tag.get(tag)) is not None:
                return tagged_handler
        if self._fallback_handler is not None or self._ignores_unknown:
            return self._fallback_handler
        names = sorted(
            {name for _, required_headers in self._by_headers for name, _ in required_headers}
        )
        observations = [f"the header {name} is {headers.get(name)!r:.100}" for name in names]
        if self._field is not None:
            observations.append(f"the field {self._field} is {tag!r:.100}")
        raise UndecodableError(
            f"no handler accepts the record: {', '.join(observations)}; add a handler, or pass "
            "ignore_unknown=True"
        )


def _to_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def _read_discriminator(field: str, value: bytes | None) -> object:
    """Return the value of `field` in a JSON object, or None unless it is a string or an integer."""
    if value is None:
        return None
    try:
        raw = _decode_json_fields(value.removeprefix(BOM_UTF8)).get(field)
        tag = None if raw is None else msgspec.json.decode(raw)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise UndecodableError(f"the value is not a JSON object: {reason(error)}") from None
    return tag if type(tag) in (str, int) else None


def _handlers_by_discriminator(handlers: dict[int, Listener]) -> tuple[str, dict[object, int]]:
    """Return the field that distinguishes the types, and the handler for each of its values."""
    union_members = [
        (index, tags)
        for index, handler in handlers.items()
        for tags in _literal_fields(handler.parameter()[0])
    ]
    common_fields = [
        name for name in union_members[0][1] if all(name in tags for _, tags in union_members)
    ]
    # Try the fields whose names end in "type" or "kind" first. A field qualifies if none of its
    # tags belongs to two handlers.
    for name in sorted(
        common_fields, key=lambda field: not field.lower().endswith(("type", "kind"))
    ):
        pairs = {(tag, index) for index, tags in union_members for tag in tags[name]}
        if len(table := dict(pairs)) == len(pairs):
            return name, table
    raise ConfigError(f"each handler needs {_HANDLER_CONDITION_ADVICE}")


def _literal_fields(kind: Any) -> list[dict[str, list[object]]]:
    """Return the JSON fields that have fixed values, for each member of a union."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is None and hasattr(kind, "__value__"):  # an alias from the `type` statement
        return _literal_fields(kind.__value__)
    if origin in (Union, UnionType):
        return [
            tags
            for member in arguments
            if member is not NoneType
            for tags in _literal_fields(member)
        ]
    if origin is Annotated:
        marker_classes = [mark if isinstance(mark, type) else type(mark) for mark in arguments[1:]]
        if any(issubclass(mark, Format) for mark in marker_classes):
            raise ConfigError("values with a schema registry need when=, which reads a header")
        return _literal_fields(arguments[0])
    values_by_field: dict[str, Sequence[object]] = {}
    if is_pydantic(kind):
        for name, field in getattr(kind, "__pydantic_fields__", {}).items():
            if get_origin(field.annotation) is Literal:
                values_by_field[field.alias or name] = get_args(field.annotation)
    else:
        with suppress(TypeError, NameError):
            node = nodes.type_info(kind)
            if isinstance(node, nodes.StructType) and node.tag_field is not None:
                return [{node.tag_field: [node.tag]}]
            for node_field in getattr(node, "fields", ()):
                if isinstance(node_field.type, nodes.LiteralType):
                    values_by_field[node_field.encode_name] = node_field.type.values
    return [
        {
            name: [value.value if isinstance(value, Enum) else value for value in values]
            for name, values in values_by_field.items()
        }
    ]
