"""Decodes Avro's binary encoding (specification 1.12) into what JSON can express. Pure.

A schema is compiled once into nested functions, because a search may decode every record of a
topic. Apache Avro's library for Python would interpret the schema again for each field.

Any producer chooses both the schema and the value. A few bytes can then claim billions of items, so
the reader limits the number of values that it creates. Bytes become hex. Decimals and times become
strings, and a time outside the years 1 to 9999 or in nanoseconds stays a number.

The value of a union is normally output as plain JSON, without the name of its branch. If
`avro_encoding` would encode that JSON with a different branch, the value is output as `{"Branch":
value}` instead, so that it survives a round trip.
"""

from __future__ import annotations

import json
import math
import struct
import uuid
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from ottla.schemas.avro_encoding import Encoder, has_similar_branches
from ottla.schemas.avro_types import DECIMAL_BYTES_MAX as DECIMAL_BYTES_MAX
from ottla.schemas.avro_types import SCALE_MAX, Type
from ottla.schemas.formats import InvalidValue, WithBranches
from ottla.schemas.json_numbers import shortest_float

VALUES_MAX: Final = 200_000
"""The most fields and items in one value."""
NAMES_CHARACTERS_MAX: Final = 8 * 1024 * 1024
"""The most characters of field names and enum symbols in one value.

These names come from the schema, so the size of the record does not bound them.
"""

_NAIVE_UNIX_EPOCH: Final = datetime(1970, 1, 1)
_MICROSECONDS_PER_UNIT: Final = {"millis": 1_000, "micros": 1}


class _Input:
    """The bytes of one value and the read position, with counters for the limits.

    `values` counts the fields and items read, and `names` the characters of field names and
    symbols. `has_branch` is set once the result contains a `{"Branch": value}` wrapper.
    """

    __slots__ = ("data", "encoder", "has_branch", "names", "position", "values")

    def __init__(self, data: bytes, encoder: Encoder | None = None) -> None:
        """Prepare to read `data`. `encoder` is used to find the union values that need their branch
        name. Without it, no branch names are output.
        """
        self.data = data
        self.encoder = encoder
        self.has_branch = False
        self.position = self.values = self.names = 0

    def read_long(self) -> int:
        value = shift = 0
        while True:
            byte = self.data[self.position]
            self.position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return (value >> 1) ^ -(value & 1)
            shift += 7
            if shift > 63:
                raise InvalidValue("a number in the Avro value has more than 64 bits")

    def read_int(self) -> int:
        if not -(2**31) <= (value := self.read_long()) < 2**31:
            raise IndexError("an int has more than 32 bits")
        return value

    def read_bytes(self, size: int) -> bytes:
        if not 0 <= size <= len(self.data) - self.position:
            raise IndexError("it ends too early")
        self.position += size
        return self.data[self.position - size : self.position]

    def read_string(self) -> str:
        return self.read_bytes(self.read_long()).decode()

    def read_choice(self, options: list[Any]) -> Any:
        index = self.read_long()
        if not 0 <= index < len(options):
            raise IndexError(f"a union or enum has no entry {index}")
        return options[index]

    def read_symbol(self, symbols: list[str]) -> str:
        symbol: str = self.read_choice(symbols)
        self.add_to_counts(0, len(symbol))
        return symbol

    def add_to_counts(self, values: int, names: int = 0) -> None:
        self.values += values
        self.names += names
        if self.values > VALUES_MAX or self.names > NAMES_CHARACTERS_MAX:
            raise InvalidValue("the Avro value has too many fields and items")

    def items(self, read: Reader) -> list[Any]:
        """Read the items from all blocks of an array or a map."""
        items = []
        while count := self.read_long():
            if count < 0:
                self.read_long()  # the size of the block
            self.add_to_counts(abs(count))
            items += [read(self) for _ in range(abs(count))]
        return items


Reader = Callable[[_Input], Any]


def decode(data: bytes, read: Reader) -> str:
    """Return the value as JSON. Raises InvalidValue."""
    source = _Input(data, Encoder())
    try:
        text = json.dumps(_read_whole_value(source, read), ensure_ascii=False)
        if not source.has_branch:
            return text
        with_branches = WithBranches(text)
        with_branches.plain = json.dumps(_read_whole_value(_Input(data), read), ensure_ascii=False)
        return with_branches
    except RecursionError:
        raise InvalidValue("the Avro value is nested too deeply") from None


def validate(data: bytes, read: Reader) -> None:
    """Raise InvalidValue if the data does not fit the schema.

    No JSON is produced, so the limits are looser than in `decode`. Each byte of data allows four
    more values, and the length of names is not limited.
    """
    _read_whole_value(_input_with_loose_limits(data), read)


def check_depth(data: bytes, read: Reader) -> None:
    """Raise RecursionError if the value is nested too deeply for a reader that recurses.

    Raises ValueError if the value cannot be read. Bytes after the value are ignored, and the number
    of fields and items is limited as in `validate`.
    """
    try:
        read(_input_with_loose_limits(data))
    except IndexError as error:
        raise _misfit(error) from None


def _input_with_loose_limits(data: bytes) -> _Input:
    source = _Input(data)
    # The counters start below zero, which raises their limits.
    source.values = -4 * len(data)
    source.names = -(2**62)
    return source


def _misfit(error: Exception) -> InvalidValue:
    reason = "it ends too early" if str(error) == "index out of range" else str(error)[:200]
    return InvalidValue(f"the value does not fit its Avro schema: {reason}")


def _read_whole_value(source: _Input, read: Reader) -> Any:
    try:
        value = read(source)
    except InvalidValue:
        raise
    except (IndexError, ValueError, RecursionError) as error:
        raise _misfit(error) from None
    if source.position != len(source.data):
        raise InvalidValue("the value is longer than its Avro schema allows")
    return value


def compile_reader(node: Type, records: dict[Type, Reader] | None = None) -> Reader:
    """Return a function that reads one value of the type `node`.

    `records` caches the readers of record types, which may be recursive.
    """
    records = {} if records is None else records
    parts = [compile_reader(part, records) for part in node.parts]
    match node.kind:
        case "union" if has_similar_branches(node):
            return _compile_union(node, parts)
        case "union":
            return lambda source: source.read_choice(parts)(source)
        case "array":
            return lambda source: source.items(parts[0])
        case "map":
            return lambda source: dict(
                source.items(lambda entry: (entry.read_string(), parts[0](entry)))
            )
        case "bytes" if node.source.get("logicalType") == "big-decimal":
            return lambda source: _format_big_decimal(source.read_bytes(source.read_long()))
        case "bytes":
            return lambda source: _format_bytes(source.read_bytes(source.read_long()), node.source)
        case "fixed":
            return lambda source: _format_bytes(source.read_bytes(node.source["size"]), node.source)
        case "enum":
            return lambda source: source.read_symbol(node.source["symbols"])
        case "record":
            return records.get(node) or _compile_record(node, records)
        case "int" | "long" if isinstance(logical := node.source.get("logicalType"), str):
            return lambda source: _format_time(_PRIMITIVE_READERS[node.kind](source), logical)
    return _PRIMITIVE_READERS[node.kind]


def _compile_union(node: Type, parts: list[Reader]) -> Reader:
    """Return the reader of a union whose values may need the name of their branch."""

    def read_union(source: _Input) -> Any:
        index, read, label = source.read_choice(branches)
        value = read(source)
        if source.encoder is None or source.encoder.chooses(node, index, value):
            return value
        source.add_to_counts(0, len(label))
        source.has_branch = True
        return {label: value}

    name_counts = Counter(branch.name or branch.kind for branch in node.parts)
    branches = [
        (
            index,
            parts[index],
            (branch.name if name_counts[branch.name] == 1 else branch.full_name) or branch.kind,
        )
        for index, branch in enumerate(node.parts)
    ]
    return read_union


def _compile_record(node: Type, records: dict[Type, Reader]) -> Reader:
    def read_record(source: _Input) -> Any:
        source.add_to_counts(len(fields), characters)
        return {name: read(source) for name, read in fields}

    # Register the reader before compiling the fields, which may refer to this record.
    records[node] = read_record
    fields = [(field.name, compile_reader(field.type, records)) for field in node.fields]
    characters = sum(len(name) for name, _ in fields)
    return read_record


def _format_bytes(data: bytes, node: dict[str, Any]) -> str:
    logical, scale = node.get("logicalType"), node.get("scale", 0)
    if logical == "decimal" and type(scale) is int and 0 <= scale <= SCALE_MAX:
        if len(data) > DECIMAL_BYTES_MAX:
            raise InvalidValue(f"a decimal has more than {DECIMAL_BYTES_MAX} bytes")
        return format(Decimal(f"{int.from_bytes(data, signed=True)}E-{scale}"), "f")
    return str(uuid.UUID(bytes=data)) if logical == "uuid" and len(data) == 16 else data.hex()


def _format_big_decimal(data: bytes) -> str:
    """Return a big-decimal as text.

    Invalid content is shown as hex after "0x", so that it cannot be mistaken for a number.
    """
    content = _Input(data)
    with suppress(IndexError, ValueError):
        unscaled, scale = content.read_bytes(content.read_long()), content.read_int()
        if content.position == len(data) and 0 < len(unscaled) <= 1_000 and abs(scale) < 10**8:
            return str(Decimal(f"{int.from_bytes(unscaled, signed=True)}E{-scale}"))
    return f"0x{data.hex()}"


def _format_time(number: int, logical: str) -> int | str:
    kind, _, unit = logical.rpartition("-")
    try:
        if logical == "date":
            return str(_NAIVE_UNIX_EPOCH.date() + timedelta(days=number))
        if unit in _MICROSECONDS_PER_UNIT:
            moment = _NAIVE_UNIX_EPOCH + timedelta(
                microseconds=number * _MICROSECONDS_PER_UNIT[unit]
            )
            if kind in ("timestamp", "local-timestamp"):
                return str(moment.replace(tzinfo=UTC if kind == "timestamp" else None))
            if kind == "time" and moment.date() == _NAIVE_UNIX_EPOCH.date():
                return str(moment.time())
    except OverflowError:
        pass
    return number


def _decode_float(data: bytes) -> float | str:
    number: float = struct.unpack("<f" if len(data) == 4 else "<d", data)[0]
    if not math.isfinite(number):
        return json.dumps(number)
    return shortest_float(number) if len(data) == 4 else number


_PRIMITIVE_READERS: Final[dict[str, Reader]] = {
    "null": lambda source: None,
    "boolean": lambda source: (False, True)[source.read_bytes(1)[0]],
    "int": _Input.read_int,
    "long": _Input.read_long,
    "float": lambda source: _decode_float(source.read_bytes(4)),
    "double": lambda source: _decode_float(source.read_bytes(8)),
    "string": _Input.read_string,
}
