"""Turns the numbers of JSON into binary ones, without losing a digit that the user wrote. Pure."""

from __future__ import annotations

import math
import struct
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from typing import Final

from ottla.schemas.json_source import excerpt

NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")
"""The numbers that are not finite. JSON cannot express them, so they are strings."""
_NUMBER_CHARACTERS_MAX: Final = 4_300
"""The most characters of one number. Python has the same limit for integers."""
_EXACT_CONTEXT: Final = Context(prec=MAX_PREC, Emax=MAX_EMAX, Emin=MIN_EMIN)


class LosesDigits(ValueError):
    """The type cannot store the value as it is written."""


def parse_decimal(text: str) -> Decimal:
    """Parse a number with all its digits, as `parse_float` of `json.loads`. Raises ValueError."""
    if len(text) > _NUMBER_CHARACTERS_MAX:
        raise ValueError(f"a number has more than {_NUMBER_CHARACTERS_MAX:,} digits")
    try:
        number = Decimal(text)
    except ArithmeticError:
        number = None
    # `Decimal` also reads "1_0" as 10, and "NaN12" and "sNaN" as NaN.
    if number is None or "_" in text or (number.is_nan() and text.lower() != "nan"):
        raise ValueError(f"{excerpt(text)} is not a valid number")
    return number


def normalized(number: float | Decimal | str) -> Decimal:
    """Return a number as a Decimal without trailing zeros.

    A float is converted via its shortest text.
    """
    return _EXACT_CONTEXT.normalize(parse_decimal(str(number)))


def to_binary(number: float | Decimal | str, kind: str) -> float:
    """Return the nearest `float` (32 bits) or `double`.

    Raises LosesDigits unless the result keeps all written digits. So 0.1 fits both kinds, but
    16777217 does not fit a float.
    """
    written = normalized(number)
    stored = float(written)
    if not written.is_finite():
        return stored
    if kind == "float":
        stored = _to_float32(stored)
    if math.isinf(stored):
        raise LosesDigits(f"{excerpt(number)} is too large for a {kind}")
    if Decimal(repr(stored)) != written:
        # Accept an error of up to half a unit of the last written digit. The bound is inclusive,
        # because languages round ties differently when they print a number.
        half = Decimal((0, (5,), int(written.as_tuple().exponent) - 1))
        if not stored or _EXACT_CONTEXT.subtract(Decimal(stored), written).copy_abs() > half:
            nearest = shortest_float(stored) if kind == "float" else stored
            raise LosesDigits(
                f"a {kind} would change {excerpt(number)} to {nearest}; write that number instead"
            )
    return stored


def shortest_float(number: float) -> float:
    """Return a 32-bit float as its producer wrote it: 0.1, not 0.10000000149011612."""
    for digits in range(6, 10):
        if _to_float32(short := float(f"{number:.{digits}g}")) == number:
            return short
    return number


def _to_float32(number: float) -> float:
    try:
        return float(struct.unpack("<f", struct.pack("<f", number))[0])
    except OverflowError:
        return math.inf
