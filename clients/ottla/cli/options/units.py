"""Options with a unit, a time or an offset: ``--timeout 30s``, ``--time -2h``, ``retention.ms=7d``.

The parsers are in `ottla.core.text`. This module passes them the current time, and turns their
errors into usage errors. A number without a unit is read in the option's or the setting's own unit,
such as milliseconds for `retention.ms`.
"""

from __future__ import annotations

import contextlib
import math
import re
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Final

import typer

from ottla.cli.terminal.output import note
from ottla.core.errors import ConfigError
from ottla.core.text import units
from ottla.core.text.positions import (
    TIME_FORMS,
    Moment,
    Position,
    UnknownFormError,
    parse_position,
    parse_time,
)
from ottla.core.text.units import parse_duration_ms

_CLOCK_SKEW_MS: Final = 60_000
_RETENTION_UNITS: Final = {"retention.ms": "d", "retention.bytes": "GB"}


@contextlib.contextmanager
def usage_errors(option: str | None = None) -> Iterator[None]:
    """Report a ConfigError as a wrong value of `option`."""
    try:
        yield
    except ConfigError as error:
        raise typer.BadParameter(str(error), param_hint=option) from None


def seconds(given: str | float) -> float:
    """Parse an option that is a number of seconds, at least 0, or a duration with a unit."""
    text = str(given)  # Typer also passes an option's default, which is a number.
    with_unit = parse_duration_ms(text)
    if with_unit is not None:
        return with_unit / 1_000
    try:
        plain = float(text)
    except ValueError:
        plain = math.nan
    if not 0 <= plain < math.inf:
        raise typer.BadParameter(
            f"expected seconds, or a time such as 30s, 15m or 1h30m, not '{text}'"
        )
    return plain


def setting_value(name: str, text: str) -> str:
    """Convert a setting's value to the unit in the setting's name, such as "7d" to milliseconds.

    Prints a warning for a retention below 1,000 without a unit, which is probably a mistake.
    """
    likely_unit = _RETENTION_UNITS.get(name.removeprefix("log.").removeprefix("local."))
    if likely_unit and re.fullmatch("[1-9][0-9]{0,2}", text):
        note(
            f"warning: {name}={text} means {text} {name.rpartition('.')[2]}, which removes nearly "
            f"every record. If you mean more, add a unit, as in {name}={text}{likely_unit}."
        )
    with usage_errors():
        return units.setting_value(name, text)


def offset(given: str | int) -> int:
    """Parse an option that is an offset, such as 12742 or 12,742."""
    with contextlib.suppress(ConfigError):
        position = parse_position(f"offset {str(given).removeprefix('+')}", now_ms=0)
        if position.offset is not None:
            return position.offset
    raise typer.BadParameter(f"expected an offset, from 0 on, not '{given}'")


def shift(given: str | int) -> int:
    """Parse an option that is a number of offsets, such as 1,000 or -100."""
    text = str(given).strip()
    with contextlib.suppress(ValueError):
        return int(text)
    with contextlib.suppress(typer.BadParameter):
        return -offset(text[1:]) if text.startswith("-") else offset(text)
    raise typer.BadParameter(f"expected a whole number such as 1,000 or -100, not '{given}'")


def moment(text: str, option: str) -> Moment:
    """Parse the value of `option` as a time, such as -2h."""
    with usage_errors(option):
        return parse_time(text, now_ms=_now_ms())


def end_position(text: str, option: str) -> Position:
    """Parse where a range of records ends: an offset, a time, or 'end'."""
    with usage_errors(option), contextlib.suppress(UnknownFormError):
        position = parse_position(text, now_ms=_now_ms())
        if position.kind in ("latest", "offset", "time"):
            return position
    raise typer.BadParameter(
        f"expected an offset or 'end', not '{text}'; or a time such as {TIME_FORMS}",
        param_hint=option,
    )


def is_future(found: Moment) -> bool:
    """Return whether a time is later than now, by more than clocks may differ."""
    return found.timestamp_ms > _now_ms() + _CLOCK_SKEW_MS


def note_reading(text: str, found: Moment) -> None:
    """Report on standard error how a time was parsed, unless that is obvious."""
    if found.note is not None:
        note(f"'{text}' is {found.note}.")


def as_local_time(text: str) -> datetime | None:
    """Read an ISO 8601 time without a zone as local time. Returns None for other text."""
    with contextlib.suppress(ValueError, OverflowError, OSError):
        if parse_time(text, now_ms=0).is_zone_assumed:
            return datetime.fromisoformat(text.strip()).astimezone()
    return None


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
