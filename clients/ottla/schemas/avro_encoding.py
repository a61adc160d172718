"""Encodes a value from JSON in Avro's binary encoding (specification 1.12). Pure.

The encoder accepts the JSON that `avro_decoding` outputs: bytes as hex, decimals and times as
strings, and the value of a union without the name of its branch. It also accepts `{"string": "a"}`
for a union, as Avro's own tools write it, and numbers for decimals and times. A field with a
default may be absent. A number or a time that its type would round is refused.

The library `avro` is not used, for three reasons. It is an optional dependency. It expects Python's
types instead of these forms of JSON. And it does not limit how many branches it tries in nested
unions.
"""

from __future__ import annotations

import re
import struct
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact, InvalidOperation
from typing import Any, Final

from ottla.schemas.avro_types import DECIMAL_BYTES_MAX, SCALE_MAX, Type
from ottla.schemas.formats import InvalidValue
from ottla.schemas.json_numbers import NOT_FINITE, LosesDigits, parse_decimal, to_binary
from ottla.schemas.json_source import excerpt

STEPS_MAX: Final = 500_000
"""The most values and attempts at union branches for one encoder.

Nested unions and defaults multiply these steps.
"""
BYTES_MAX: Final = 64 * 1024 * 1024
"""The most bytes of all strings and byte values, including those of failed attempts."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FRACTION_DIGITS: Final = {"millis": 3, "micros": 6, "nanos": 9}
_TIME_OF_DAY_PATTERN: Final = (
    r"\d\d(:?\d\d(:?\d\d([.,](?P<fraction>\d+))?)?)? ?(Z|[-+]\d\d(:?[0-5]\d){0,2})?"
)
_TIME_PATTERN: Final = re.compile(rf"T?{_TIME_OF_DAY_PATTERN}", re.ASCII)
_TIMESTAMP_PATTERN: Final = re.compile(
    rf"\d{{4}}-?(\d\d-?\d\d|W\d\d-?\d)([Tt _]{_TIME_OF_DAY_PATTERN})?", re.ASCII
)
"""The accepted timestamps.

This pattern is checked first, because `fromisoformat` accepts any character in place of the T, and
reads a fraction of a minute as a fraction of a second.
"""
_NUMBER_PATTERN: Final = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d{1,9})?", re.ASCII)
_UUID_PATTERN: Final = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_UNION_BRANCH_PREFERENCE: Final[dict[type, dict[str, int]]] = {
    int: {"int": -3, "long": -3, "double": -2, "float": -1},
    float: {"double": -3, "float": -2, "int": -1, "long": -1},
    str: {"string": -2, "enum": -2, "int": -2, "long": -2, "double": -1},
}
"""For each type of value, the ranks of the branches to try first, lowest rank first.

So 1 is a long, 1.0 is a double, "12" is a string before it is hex, and "NaN" before it is a double.
"""


class _Mismatch(Exception):
    """A value does not fit a type.

    `is_close` means that the value has the right type but would lose digits. If no branch of a
    union fits, such an error is preferred in the report.
    """

    def __init__(self, reason: str, *, is_close: bool = False) -> None:
        self.reason = reason
        self.is_close = is_close
        self.path: list[str] = []  # the innermost step first


class Encoder:
    """Encodes values in Avro's binary encoding.

    The limits apply to all calls of one encoder together.
    """

    def __init__(self) -> None:
        self._out = bytearray()
        self._steps = self._size_bytes = 0
        self._numbers_as_times = 0
        """How many plain numbers were written as dates or times. A union avoids such branches."""

    def encode(self, node: Type, value: Any, where: str, *, is_default: bool = False) -> bytes:
        """Encode a value of the type `node`.

        Raises InvalidValue. With `is_default`, logical types are ignored, and bytes are written as
        characters up to 255.
        """
        self._out.clear()
        try:
            self._write(node, value, is_default)
        except _Mismatch as error:
            path = where + "".join(reversed(error.path))
            raise InvalidValue(f"{path[-300:]}: {error.reason}") from None
        except RecursionError:
            raise InvalidValue(f"{where}: the value is nested too deeply") from None
        return bytes(self._out)

    def chooses(self, union: Type, index: int, value: Any) -> bool:
        """Return whether encoding `value`, which was decoded from the union's branch `index`, would
        select that branch again.

        The decoder uses this to decide whether it must output the branch name. Returns False once
        the encoder's limits are exceeded.
        """
        if self._steps > STEPS_MAX:
            return False
        self._steps += len(union.parts) // 16
        # A later branch can win only against a value that may have a number in place of a time.
        may_lose = isinstance(value, dict | list) or (
            isinstance(value, int) and _is_time(union.parts[index])
        )
        try:
            for tried_index, branch, candidate in _branch_candidates(union, value, False):
                if tried_index == index and candidate is value:
                    if may_lose:
                        continue
                    break
                self._out.clear()
                with suppress(_Mismatch):
                    self._write(branch, candidate, False)
                    return candidate is value and self._write_union(union, value, False) == index
        except InvalidValue, RecursionError:
            self._steps += STEPS_MAX
            return False
        return True

    def _write(self, node: Type, value: Any, is_default: bool) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX or self._size_bytes > BYTES_MAX:
            raise InvalidValue("the value has too many fields and items")
        logical = None if is_default else node.source.get("logicalType")
        try:
            self._write_by_type(
                node, value, logical if isinstance(logical, str) else "", is_default
            )
        except InvalidValue:
            raise
        except LosesDigits as error:
            raise _Mismatch(str(error), is_close=True) from None
        except ValueError, ArithmeticError:
            expected = f"{node} ({logical})" if logical else str(node)
            if node.kind in ("bytes", "fixed"):
                expected += f" of {node.source['size']} bytes" if node.kind == "fixed" else ""
                expected += "" if logical or is_default else " in hex"
            elif node.kind == "enum":
                expected += f" ({', '.join(node.source['symbols'][:10])[:200]})"
            elif logical and _is_time(node):
                expected += " in ISO 8601, or as a whole number without quotes"
            if logical == "uuid":
                expected += ' such as "123e4567-e89b-12d3-a456-426614174000"'
            elif logical == "decimal" and (limits := _decimal_limits(node)):
                expected += " with at most {} digits after the point and {} in all".format(*limits)
            raise _Mismatch(f"expected {expected}, not {excerpt(value)}") from None

    def _write_by_type(self, node: Type, value: Any, logical: str, is_default: bool) -> None:
        """Write a value.

        A bare ValueError means that it does not fit, and `_write` adds the message.
        """
        is_number = isinstance(value, int | float | Decimal) and not isinstance(value, bool)
        match node.kind, value:
            case "union", _:
                self._write_union(node, value, is_default)
            case "null", None:
                pass
            case "boolean", bool():
                self._out.append(value)
            case "string", str():
                if logical == "uuid" and not _UUID_PATTERN.fullmatch(value):
                    raise ValueError
                self._write_bytes(value.encode())
            case "int" | "long", _ if is_number or isinstance(value, str):
                number = _parse_iso_time(value, logical) if isinstance(value, str) else value
                limit = 2**31 if node.kind == "int" else 2**63
                if not -limit <= number < limit or number != int(number):
                    raise ValueError
                self._write_long(int(number))
                if is_number and logical and _is_time(node):
                    self._numbers_as_times += 1
            case "float" | "double", _ if is_number or value in NOT_FINITE:
                real = float(value) if is_default else to_binary(value, node.kind)
                self._out += struct.pack("<f" if node.kind == "float" else "<d", real)
            case "bytes", _ if logical == "big-decimal" and (is_number or isinstance(value, str)):
                self._write_big_decimal(str(value))
            case "bytes" | "fixed", _ if isinstance(value, str) or is_number:
                data = _to_bytes(node, value, logical, is_default)
                if node.kind == "fixed" and len(data) != node.source["size"]:
                    raise ValueError
                self._write_bytes(data, prefix=node.kind == "bytes")
            case "enum", str() if value in node.symbols:
                self._write_long(node.symbols[value])
            case ("array", list()) | ("map", dict()):
                if value:
                    self._write_long(len(value))
                for key, item in value.items() if node.kind == "map" else enumerate(value):
                    if node.kind == "map":
                        self._write_bytes(str(key).encode())
                    self._write_nested(f"[{key}]", node.parts[0], item, is_default)
                self._write_long(0)
            case "record", dict():
                self._write_record(node, value, is_default)
            case _:
                raise ValueError

    def _write_nested(self, step: str, node: Type, value: Any, is_default: bool) -> None:
        try:
            self._write(node, value, is_default)
        except _Mismatch as error:
            error.path.append(step)
            raise

    def _write_record(self, node: Type, value: dict[str, Any], is_default: bool) -> None:
        self._steps += len(node.fields) // 16
        names = {field.name for field in node.fields}
        for name in () if is_default else value:
            if name not in names:
                raise _Mismatch(f"{node} has no field {excerpt(name)}")
        for field in node.fields:
            if field.name in value:
                self._write_nested(f".{field.name}", field.type, value[field.name], is_default)
            elif "default" in field.source:
                self._write_nested(f".{field.name}", field.type, field.source["default"], True)
            else:
                raise _Mismatch(f"the field {excerpt(field.name)} is missing, and has no default")

    def _write_union(self, node: Type, value: Any, is_default: bool) -> int:
        """Write the value with the first branch that fits, and return the index of that branch.

        A branch that would turn numbers into times yields to one that turns fewer, unless the value
        names it. So 5 is a long before it is 1970-01-06. If no branch fits, raise the error of the
        branch that the value was most likely meant for.
        """
        self._steps += len(node.parts) // 16
        start, times_before = len(self._out), self._numbers_as_times
        closest_error = None
        fitting: list[tuple[int, int, bytearray]] = []  # numbers as times, index, encoded value
        for index, branch, candidate in _branch_candidates(node, value, is_default):
            if fitting and candidate is not value:
                break
            del self._out[start:]
            self._numbers_as_times = times_before
            try:
                self._write_long(index)
                self._write(branch, candidate, is_default)
                if self._numbers_as_times == times_before or candidate is not value:
                    return index
                fitting.append((self._numbers_as_times, index, self._out[start:]))
            except _Mismatch as error:
                is_close = error.path or (branch.kind == "record" and isinstance(candidate, dict))
                is_close = is_close or ("logicalType" in branch.source and candidate is not None)
                is_deeper = closest_error is None or len(error.path) > len(closest_error.path)
                if (is_close or error.is_close) and is_deeper:
                    closest_error = error
        if not fitting:
            raise closest_error or ValueError
        self._numbers_as_times, index, self._out[start:] = min(fitting, key=lambda fit: fit[0])
        return index

    def _write_big_decimal(self, text: str) -> None:
        """Write a big-decimal.

        Its content is the unscaled value as Avro bytes, followed by the scale as an int.
        """
        if text.startswith("0x"):  # the decoder shows invalid content as hex
            return self._write_bytes(bytes.fromhex(text[2:]))
        if not _NUMBER_PATTERN.fullmatch(text):
            raise ValueError
        sign, digits, exponent = Decimal(text).as_tuple()
        unscaled = int("-" * sign + "".join(map(str, digits)))
        content = Encoder()
        size = max(unscaled, ~unscaled).bit_length() // 8 + 1
        content._write_bytes(unscaled.to_bytes(size, signed=True))
        content._write_long(-int(exponent))
        return self._write_bytes(bytes(content._out))

    def _write_bytes(self, data: bytes, *, prefix: bool = True) -> None:
        if prefix:
            self._write_long(len(data))
        self._size_bytes += len(data)
        self._out += data

    def _write_long(self, number: int) -> None:
        number = (number << 1) ^ (number >> 63)
        while number > 0x7F:
            self._out.append(number & 0x7F | 0x80)
            number >>= 7
        self._out.append(number)


def _is_time(node: Type) -> bool:
    """Return whether the type is a date, a time of day or a timestamp."""
    logical = str(node.source.get("logicalType"))
    return node.kind in ("int", "long") and logical.startswith(("date", "time", "local"))


def has_similar_branches(union: Type) -> bool:
    """Return whether values of two different branches of the union may look the same in JSON."""
    kinds = [
        branch.kind for branch in union.parts if branch.kind not in ("null", "boolean", "array")
    ]
    objects = sum(kind in ("record", "map") for kind in kinds)
    return objects > 1 or len(kinds) - objects > 1


def _branch_candidates(union: Type, value: Any, is_default: bool) -> list[tuple[int, Type, Any]]:
    """Return each branch with its index and its value, in the order in which they are tried."""
    plain_candidates = [(index, branch, value) for index, branch in enumerate(union.parts)]
    if is_default:
        return plain_candidates
    if ranks := _UNION_BRANCH_PREFERENCE.get(float if isinstance(value, Decimal) else type(value)):
        plain_candidates.sort(key=lambda attempt: ranks.get(attempt[1].kind, 0))
    if not isinstance(value, dict) or len(value) != 1:
        return plain_candidates
    [(label, inner)] = value.items()
    named_candidates = [
        (index, branch, inner)
        for index, branch, _ in plain_candidates
        if label == (branch.full_name or branch.kind)
    ]
    named_candidates = named_candidates or [
        (index, branch, inner)
        for index, branch, _ in plain_candidates
        if label == branch.name != ""
    ]
    # The value has the form {"Name": inner}, which may be a named branch, or a map or record with
    # the key "Name". The decoder outputs named branches only for unions with similar branches. For
    # those, try the named branch first, so that the decoder's output is encoded correctly.
    return (
        named_candidates + plain_candidates
        if named_candidates and has_similar_branches(union)
        else plain_candidates + named_candidates
    )


def _parse_iso_time(text: str, logical: str) -> int:
    """Convert a date or time in ISO 8601 to Avro's number. A timestamp without a zone is in UTC."""
    if text.replace(".", "").isdigit():  # "102030" may be 10:20:30, or a count in quotes
        raise ValueError
    if logical == "date":
        return (date.fromisoformat(text) - _EPOCH.date()).days
    kind, _, unit = logical.rpartition("-")
    if unit not in _FRACTION_DIGITS or kind not in ("time", "timestamp", "local-timestamp"):
        raise ValueError
    if not (parts := (_TIME_PATTERN if kind == "time" else _TIMESTAMP_PATTERN).fullmatch(text)):
        raise ValueError
    fraction, digits = (parts["fraction"] or "").rstrip("0"), _FRACTION_DIGITS[unit]
    if len(fraction) > digits:
        raise LosesDigits(f"{logical} has {digits} digits after the point; shorten {excerpt(text)}")
    if kind == "time":
        if text.lstrip("T").startswith("24"):  # Python reads the end of a day as its start
            raise ValueError
        moment = datetime.combine(_EPOCH, time.fromisoformat(text))
    else:
        moment = datetime.fromisoformat(text)
    if kind != "timestamp" and moment.utcoffset():
        raise LosesDigits(f"{logical} has no time zone; remove it from {excerpt(text)}")
    moment = moment.replace(microsecond=0, tzinfo=moment.tzinfo or UTC)
    seconds = (moment - _EPOCH) // timedelta(seconds=1)
    return seconds * int(10**digits) + int(fraction.ljust(digits, "0"))


def _decimal_limits(node: Type) -> tuple[int, int] | None:
    """Return the most digits after the point, and the most digits in all.

    Returns None if the type is not a valid decimal.
    """
    scale, precision = node.source.get("scale", 0), node.source.get("precision")
    if node.kind not in ("bytes", "fixed") or type(scale) is not int or not 0 <= scale <= SCALE_MAX:
        return None
    return scale, precision if type(precision) is int and 0 < precision < SCALE_MAX else SCALE_MAX


def _to_bytes(node: Type, value: Any, logical: str, is_default: bool) -> bytes:
    """Return the content of a `bytes` or `fixed` value: a decimal, a UUID, hex, or a default."""
    if logical == "decimal" and (limits := _decimal_limits(node)):
        scale, digits = limits
        exact = Context(prec=digits, traps=[Inexact, InvalidOperation])
        unscaled = int(exact.quantize(exact.scaleb(parse_decimal(str(value)), scale), Decimal(1)))
        size = node.source["size"] if node.kind == "fixed" else unscaled.bit_length() // 8 + 1
        return unscaled.to_bytes(min(size, DECIMAL_BYTES_MAX), signed=True)
    if not isinstance(value, str):
        raise ValueError
    if is_default:
        return value.encode("latin-1")
    is_uuid = logical == "uuid" and _UUID_PATTERN.fullmatch(value)
    return bytes.fromhex(value.replace("-", "") if is_uuid else value)
