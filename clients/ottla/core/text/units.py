"""Parses and formats sizes, rates and durations: ``10MB``, ``1GiB``, ``7d``, ``1h30m``. Pure.

kB, MB, GB and TB are powers of 1,000, KiB, MiB, GiB and TiB powers of 1,024.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

from ottla.core.errors import ConfigError

_NUMBER: Final = r"\d+(?:\.\d+)?"
_SIZE_PATTERN: Final = re.compile(rf"({_NUMBER})\s*([kmgt]?i?)(?:b|bytes?)?(?:/s)?", re.IGNORECASE)
_DURATION_PATTERN: Final = re.compile(rf"({_NUMBER})\s*([a-zµ]+)\s*", re.IGNORECASE)
_EXPONENT_BY_SIZE_PREFIX: Final = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}
_MS_PER_UNIT: Final = {
    **dict.fromkeys(("ms", "milliseconds", "millisecond"), 1),
    **dict.fromkeys(("s", "sec", "secs", "seconds", "second"), 1_000),
    **dict.fromkeys(("m", "min", "mins", "minutes", "minute"), 60_000),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
    **dict.fromkeys(("w", "week", "weeks"), 604_800_000),
}
_THOUSANDS_SEPARATED: Final = re.compile(r"(?<![\d.,])[1-9]\d{0,2}(?:,\d{3})+(?![\d,])")
_ISO_DURATION: Final = re.compile(r"P(\d+[WD])?(?:T((?:[\d.]+[HMS])+))?")
_MS_PER_SETTING_UNIT: Final = {"ms": 1, "seconds": 1_000, "minutes": 60_000, "hours": 3_600_000}
"""The units with which names of settings end."""
_SIZE_SETTING_SUFFIXES: Final = ("bytes", "byte_rate", "per.second", "throttled.rate", ".size")
_BYTE_UNITS: Final = ("B", "kB", "MB", "GB", "TB")
_UNLIMITED_VALUES: Final = {
    **dict.fromkeys(("retention.ms", "retention.bytes"), "-1"),
    **dict.fromkeys(
        ("flush.ms", "flush.messages", "max.compaction.lag.ms", "message.timestamp.before.max.ms"),
        str(2**63 - 1),
    ),
}
"""What 'unlimited' means for a topic's settings."""
_UNITS_BY_SETTING_SUFFIX: Final = {
    "ms": {"d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1_000, "ms": 1},
    "bytes": {
        "TiB": 2**40,
        "TB": 10**12,
        "GiB": 2**30,
        "GB": 10**9,
        "MiB": 2**20,
        "MB": 10**6,
        "KiB": 2**10,
        "kB": 10**3,
        "B": 1,
    },
}
"""The units for each ending of a setting's name, the largest unit first."""


def parse_size(text: str) -> int | None:
    """Parse a size into whole bytes. Returns None for anything else."""
    text = text.strip()
    # With a unit of kB or larger, commas stay and the text is rejected: 1,500 MB may mean 1.5 MB.
    if not re.search("[kmg]i?b?(/s)?$|ti?b?(/s)?$", text, re.IGNORECASE):
        text = _THOUSANDS_SEPARATED.sub(lambda found: found[0].replace(",", ""), text)
    match = _SIZE_PATTERN.fullmatch(text)
    if match is None or match[2].lower() == "i":
        return None
    unit = match[2].lower()
    base = 1_024 if unit.endswith("i") else 1_000
    size = Decimal(match[1]) * base ** _EXPONENT_BY_SIZE_PREFIX[unit[:1]]
    return int(size) if size == int(size) else None


def parse_duration_ms(text: str) -> int | None:
    """Parse a duration with units into whole milliseconds. Returns None for anything else.

    ISO 8601's PT2H is accepted, as in Kafka's tools. 6M is not: it may mean minutes or months.
    """
    text = text.strip()
    if iso := _ISO_DURATION.fullmatch(text):
        text = "".join(iso.groups("")).lower()
    elif re.fullmatch(rf"{_NUMBER}\s*M", text):
        return None
    position, total = 0, Decimal(0)
    while position < len(text):
        match = _DURATION_PATTERN.match(text, position)
        if match is None or match[2].lower() not in _MS_PER_UNIT:
            return None
        total += Decimal(match[1]) * _MS_PER_UNIT[match[2].lower()]
        position = match.end()
    return int(total) if position and total == int(total) else None


def parse_rate(text: str) -> int | None:
    """Parse '50MB/s', '50M' or '50000000' into bytes per second.

    Returns None for anything else, and for 0.
    """
    return parse_size(text) or None


def setting_value(name: str, text: str) -> str:
    """Convert a value to the unit that the setting's name ends with: retention.ms=7d is 604800000.

    Raises ConfigError if a number has an ambiguous or unknown unit, or if a duration is not a whole
    number of the setting's unit. Other text is returned unchanged, for the check of the setting to
    reject.
    """
    if name in _UNLIMITED_VALUES and text.strip().lower() == "unlimited":
        return _UNLIMITED_VALUES[name]
    if name.endswith(_SIZE_SETTING_SUFFIXES):
        size = parse_size(text)
        if size is None:
            _reject_bad_unit(name, text, "whole bytes, or a size such as 500MB, 1.5GB or 2GiB")
        return text if size is None else str(size)
    unit_ms = _MS_PER_SETTING_UNIT.get(re.split(r"[._]", name)[-1])
    if unit_ms is None:
        return text
    if unit_ms == 1 and _THOUSANDS_SEPARATED.fullmatch(text.strip()):
        return text.strip().replace(",", "")
    duration_ms = parse_duration_ms(text)
    if duration_ms is None:
        _reject_bad_unit(name, text, "a time such as 500ms, 90s, 15min, 1.5h or 30d")
        return text
    if duration_ms % unit_ms:
        raise ConfigError(f"{name} is in whole {name.rpartition('.')[2]}, not '{text}'")
    return str(duration_ms // unit_ms)


def _reject_bad_unit(name: str, text: str, forms: str) -> None:
    """Raise ConfigError if `text`, which could not be parsed, is a number with a unit or
    a comma.
    """
    match = re.fullmatch(r"([0-9][0-9.,]{0,30})\s*([a-zA-Z/]{0,20})", text.strip())
    if match is None:
        return
    number, unit = match[1], match[2]
    if not unit and "," not in number:
        return
    if "," in number:
        reason = "is ambiguous: a comma may separate decimals or thousands"
    elif unit == "M" and not name.endswith(_SIZE_SETTING_SUFFIXES):
        reason = "is ambiguous: M may mean minutes or months"
    else:
        reason = "has an unknown unit, or too many decimals"
    raise ConfigError(f"{name}: '{match[0]}' {reason}; write {forms}")


def setting_text(name: str, value: str) -> str:
    """Format a setting's value in the largest exact unit. `setting_value` reverses this."""
    if _UNLIMITED_VALUES.get(name) == value:
        return "unlimited"
    units = _UNITS_BY_SETTING_SUFFIX.get(name.rpartition(".")[2])
    if units is None or not re.fullmatch("[1-9][0-9]{0,18}", value):
        return value
    unit = next(unit for unit, size in units.items() if int(value) % size == 0)
    return f"{int(value) // units[unit]} {unit}"


def bytes_text(size: float) -> str:
    """Format a size as '12.3 MB', in powers of 1,000."""
    for unit in _BYTE_UNITS:
        if size < 999.5 or unit == _BYTE_UNITS[-1]:
            return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1_000
    raise AssertionError(size)


def exact_bytes_text(size: float) -> str:
    """Format a limit without rounding it: '1.5 MB', '1 MiB' or '999,999 B'."""
    if parse_size(text := bytes_text(size)) == size:
        return text
    units = _UNITS_BY_SETTING_SUFFIX["bytes"]
    unit = next((unit for unit in units if size % units[unit] == 0), "B")
    count = size / units[unit]
    # `parse_size` accepts thousands separators only in a number of bytes.
    return f"{size:,} B".replace(".0 ", " ") if unit == "B" else f"{count:.0f} {unit}"


def time_text(seconds: float | None) -> str:
    """Format a duration as '1 h 05 min', '4 min 10 s' or '12 s', or as '?' if it is unknown."""
    if seconds is None:
        return "?"
    whole = round(seconds)
    if whole >= 3_600:
        return f"{whole // 3_600} h {whole % 3_600 // 60:02} min"
    return f"{whole // 60} min {whole % 60:02} s" if whole >= 60 else f"{whole} s"


def duration_text(duration_ms: int) -> str:
    """Format a duration as '7 days' or '500 ms', and between those like `time_text`."""
    days = duration_ms / _MS_PER_UNIT["d"]
    if days >= 2:
        return f"{days:.0f} days"
    return f"{duration_ms} ms" if duration_ms < 1000 else time_text(duration_ms / 1000)


def offset_text(offset_ms: int) -> str:
    """Format a clock's offset as '365 days ahead of' or '4 min 10 s behind'."""
    return f"{duration_text(abs(offset_ms))} {'behind' if offset_ms < 0 else 'ahead of'}"
