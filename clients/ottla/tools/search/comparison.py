"""Evaluates one comparison in a search for records, such as `total > 100`. This module does no I/O.

The *sign* is the comparison's operator. The *wanted* value is the operand that the user wrote, and
it is compared with a field, key or header of a record.
"""

from __future__ import annotations

import json
import operator
import re
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

from ottla.core.errors import ConfigError
from ottla.tools.search.json_text import parse
from ottla.tools.search.sieve import folded

_ORDERING_OPERATORS: Final = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_DECIMAL_PATTERN: Final = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?")
_NUMERIC_STRING_PATTERN: Final = re.compile(r"[-+]?[0-9]+(?:\.[0-9]+)?")
_DATE_PATTERN: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_DATE_AND_TIME_PATTERN: Final = re.compile(_DATE_PATTERN.pattern + r"[T ][0-9]{2}:[0-9]{2}")
_SUB_MICROSECOND_PATTERN: Final = re.compile(r"[.,][0-9]{6}([0-9]+)")


class Comparison:
    """Compares values of records with a wanted value.

    `sign` is =, !=, <, <=, >, >= or contains. Without a sign, every value is accepted. `text` is
    JSON, or else a string without its quotes. Raises ConfigError if `sign` is <, <=, > or >=, and
    `text` is not a number, a time or a quoted string.
    """

    def __init__(self, sign: str = "", text: str = "") -> None:
        self.sign, self.text = sign, text
        self._value = parse(text)
        is_quoted = isinstance(self._value, str)
        self.string: str = self._value if is_quoted else text
        # `string` is the wanted value without quotes. `_time` and `_number` are None unless it can
        # be read as such.
        self._time = _as_time(self.string)
        self.is_instant = bool(self._time and _DATE_AND_TIME_PATTERN.match(text))
        """Whether the wanted value is an unquoted date and time.

        `=` then matches the same instant in any notation. A quoted time is compared as a string.
        """
        self._number = None if is_quoted else _as_number(self._value)
        if (
            sign in _ORDERING_OPERATORS
            and not is_quoted
            and self._time is None
            and self._number is None
        ):
            raise ConfigError(
                f"'{sign}' needs a number, a time such as 2026-01-31T12:00, or a text in quotes, "
                f"not '{text[:40]}'"
            )

    def holds(self, values: list[Any], kind: str) -> bool:
        """Return whether the values of one path or header meet the comparison.

        `!=` must hold for all values, other signs for any. `kind` is their format, as in `Shown`.
        """
        combine = all if self.sign == "!=" else any
        return bool(values) and combine(self.accepts(value, kind) for value in values)

    def accepts(self, value: Any, kind: str) -> bool:
        if self.sign in ("=", "!="):
            return self._equals(value, kind) == (self.sign == "=")
        if self.sign == "contains":
            return self._is_contained_in(value)
        if not self.sign:
            return True
        wanted: Any = self.string
        if self._number is not None:
            value, wanted = _as_number(value), self._number
        elif self._time is not None:
            value, wanted = _as_time(value), self._time
        elif not isinstance(value, str):
            return False
        return value is not None and bool(_ORDERING_OPERATORS[self.sign](value, wanted))

    def _equals(self, value: Any, kind: str) -> bool:
        if value == self.text:
            return True
        if self.is_instant:
            return _as_time(value) == self._time
        if kind == "Avro" and self._number is not None and isinstance(value, str):
            # Avro's decimals are shown as strings, with all digits of their scale.
            return bool(_DECIMAL_PATTERN.fullmatch(value)) and Decimal(value) == self._number
        is_same_type = isinstance(value, bool) == isinstance(self._value, bool)
        return is_same_type and bool(value == self._value)

    def _is_contained_in(self, value: Any) -> bool:
        wanted, pending = folded(self.string), [value]
        while pending:
            item = pending.pop()
            if isinstance(item, dict | list):
                pending += item.values() if isinstance(item, dict) else item
            elif wanted in folded(
                str(item) if isinstance(item, str | Decimal) else json.dumps(item)
            ):
                return True
        return False


def _as_number(value: Any) -> Decimal | None:
    """Return a value as a number, or None if it is no number or is NaN, which has no order.

    Strings of digits count, since decimals, headers and Protobuf's 64-bit integers are strings.
    """
    if isinstance(value, str):
        return Decimal(value) if _NUMERIC_STRING_PATTERN.fullmatch(value) else None
    number = Decimal(value) if type(value) in (int, float, Decimal) else None
    return None if number is None or number.is_nan() else number


def _as_time(value: Any) -> tuple[datetime, str] | None:
    """Parse a time. Return it with the digits of its fraction that `datetime` drops, or None."""
    if not isinstance(value, str) or not _DATE_PATTERN.match(value):
        return None
    try:
        moment = datetime.fromisoformat(value.removesuffix(" UTC"))
    except ValueError:
        return None
    extra_digits = _SUB_MICROSECOND_PATTERN.search(value)
    return moment.replace(tzinfo=moment.tzinfo or UTC), extra_digits[1].rstrip(
        "0"
    ) if extra_digits else ""
