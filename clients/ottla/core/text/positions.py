"""Parses times and positions in a log for the command line, the console and the HTTP API. Pure.

    2026-01-31 12:00:00.123 UTC     a time. Its zone is UTC, Z, +01:00 or Europe/Berlin
    2026-01-31 12:00                without a zone: UTC, as in every time that Ottla prints
    1769860800000                   milliseconds since 1970, as in a record's JSON
    now, -2h, 90 min ago            relative to now
    today, yesterday 14:00          a day begins at 00:00

    earliest, latest                the start or the end of each log
    1234, offset 1,234              this offset in each partition
    -100, +5                        a shift. A reader begins with each log's last 100 records
    0:17,1:4                        a cursor: the offset for each partition

Whatever Ottla prints is accepted. Text with two likely meanings is refused: 01/02/2026, CST, an
hour that a change of clocks repeats. Every refusal is a ConfigError that says what to write.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from typing import Final, Literal
lazy from zoneinfo import ZoneInfo

from ottla.core.errors import ConfigError
from ottla.core.text.units import parse_duration_ms

TIME_FORMS: Final = (
    "2026-01-31 12:00 (UTC), 2026-01-31T12:00:00+01:00, yesterday 14:00, -2h, or milliseconds "
    "since 1970"
)
_TIME_TEXT_CHARACTERS_MAX: Final = 100
"""The most characters of a time (inclusive). Errors quote no more than this."""
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_PLAUSIBLE_EPOCH_SECONDS: Final = range(1_262_304_000, 2**31 - 1)
"""The seconds since 1970 in the years 2010 to 2037."""

_NUMBER: Final = r"(?:[0-9]{1,18}|[1-9][0-9]{0,2}(?:,[0-9]{3}){1,5})"
_TIME_OF_DAY: Final = r"[0-9]{1,2}:[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)?"
_DATE_AND_TIME: Final = re.compile(
    r"(?P<day>today|yesterday|[0-9]{4}-?(?:[0-9]{2}-?[0-9]{2}|W[0-9]{2}(?:-?[0-9])?))?"
    rf"(?:(?(day)[T _])(?P<clock>{_TIME_OF_DAY}|(?(day)(?:[0-9]{{2}}){{1,3}}(?:[.,][0-9]+)?|$)))?"
    r"(?P<zone>[-+ Z].*)?",
    re.IGNORECASE,
)
# In a URL, the plus sign of a zone arrives as a space.
_ZONE_OFFSET: Final = re.compile(
    r"(?: ?(?:UTC|GMT)?(?P<sign>[-+])| (?=[0-9]{2}:?[0-9]{2}$))"
    r"(?P<hours>[01]?[0-9]|2[0-3])(?::?(?P<minutes>[0-5][0-9]))?",
    re.IGNORECASE,
)
_PARTITION_OFFSETS_PATTERN: Final = re.compile(
    r"[0-9]{1,9}:[0-9]{1,18}(, ?[0-9]{1,9}:[0-9]{1,18})*"
)
_RANGE: Final = re.compile(r"([0-9]{1,9})(?:-([0-9]{1,9}))?")


@dataclass(frozen=True, slots=True)
class Moment:
    """A parsed time. `timestamp_ms` is at least 0.

    `note` explains how the text was read, unless that is obvious. If the text names a day without
    a time, `next_day_ms` is the time at which the next day begins.
    """

    timestamp_ms: int
    note: str | None = None
    is_zone_assumed: bool = False
    next_day_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Position:
    """A parsed position in a log.

    Only the field that `kind` names is set, which for "time" is `moment`.
    """

    kind: Literal["earliest", "latest", "offset", "shift", "time", "cursor"]
    offset: int | None = None
    shift: int | None = None
    moment: Moment | None = None
    cursor: Mapping[int, int] | None = None
    is_from_end: bool = field(default=False, compare=False)
    """Whether a shift has a minus sign. `shift` cannot show that for -0."""

    @property
    def note(self) -> str | None:
        return self.moment.note if self.moment else None


class UnknownPartitionError(ConfigError):
    """The text is well formed, but the topic lacks a partition that it names."""


class UnknownFormError(ConfigError):
    """The text resembles none of the accepted forms."""


def parse_time(text: str, *, now_ms: int, zone: tzinfo | None = None) -> Moment:
    """Parse a time. `now_ms` is the wall time.

    `zone` applies if the text names no zone. The default is UTC.
    """
    text = _normalize_text(text)
    if len(text) <= _TIME_TEXT_CHARACTERS_MAX:
        if match := re.fullmatch(r"([0-9]{1,18}) ?ms (?:after|since) 1970", text):
            return Moment(int(match[1]))
        if match := re.fullmatch(r"@?(?:([0-9]{13})|([0-9]{10}(?:\.[0-9]{1,9})?))", text):
            milliseconds, seconds = match[1], match[2]
            if milliseconds:
                timestamp_ms = int(milliseconds)
                unit = "milliseconds"
            else:
                timestamp_ms = round(float(seconds) * 1_000)
                unit = "seconds"
            return Moment(timestamp_ms, f"read as {unit} since 1970: {time_text(timestamp_ms)}")
        if (ago_ms := _parse_ago_ms(text)) is not None:
            timestamp_ms = max(0, now_ms - ago_ms)
            return Moment(timestamp_ms, f"read as {time_text(timestamp_ms)}")
        match = _DATE_AND_TIME.fullmatch(text)
        if match and (match["day"] or match["clock"]):
            return _parse_calendar_time(match, now_ms, zone or UTC)
        if parse_duration_ms(text) is not None:
            raise ConfigError(f"'{text}' is a duration; write -{text} for that long ago")
    raise UnknownFormError(
        f"'{text[:_TIME_TEXT_CHARACTERS_MAX]}' is not a date and time; write {TIME_FORMS}"
    )


def parse_position(
    text: str, *, now_ms: int, zone: tzinfo | None = None, partitions: int | None = None
) -> Position:
    """Parse a place in a log. A number of 13 digits is a time, unless "offset" precedes it.

    `partitions` is the topic's number of partitions. Pass it wherever a cursor is accepted: 10:30
    is a cursor only if partition 10 exists.
    """
    text = _normalize_text(text)
    word = text.lower()
    if word in ("earliest", "beginning", "start", "oldest"):
        return Position("earliest")
    if word in ("latest", "end", "newest"):
        return Position("latest")
    match = re.fullmatch(rf"(offset[ =:]?|[-+])?({_NUMBER})", word)
    if match:
        prefix = match[1]
        digits = match[2].replace(",", "")
        if prefix or len(digits) != 13:
            number = int(digits)
            if prefix in ("-", "+"):
                shift = -number if prefix == "-" else number
                return Position("shift", shift=shift, is_from_end=prefix == "-")
            return Position("offset", offset=number)
    if _PARTITION_OFFSETS_PATTERN.fullmatch(text):
        return Position("cursor", cursor=_parse_partition_offsets(text, partitions))
    try:
        time = text.replace(",", "") if match else text
        return Position("time", moment=parse_time(time, now_ms=now_ms, zone=zone))
    except UnknownFormError:
        raise UnknownFormError(
            f"'{text[:_TIME_TEXT_CHARACTERS_MAX]}' is no place in a log; write earliest, latest, "
            "an offset, a "
            f"shift such as -100, a cursor such as 0:17,1:4, or a time such as {TIME_FORMS}"
        ) from None


def resembles_time_of_day(text: str) -> bool:
    """Return whether a text such as 3:30 can mean a time of day as well as a cursor."""
    return re.fullmatch(r"([01]?[0-9]|2[0-3]):[0-5][0-9]", text.strip()) is not None


def selected_timestamps(start: Position | None, until: Position | None) -> range | None:
    """Return the timestamps from `start` (inclusive) to `until` (exclusive), in ms since 1970.

    A position that is no time sets no limit. Returns None if neither is a time.
    """
    first, end = (position.moment if position else None for position in (start, until))
    if first is None and end is None:
        return None
    return range(first.timestamp_ms if first else -(2**63), end.timestamp_ms if end else 2**63)


def check_offset(offset: int, log_end_offset: int) -> None:
    """Raise ConfigError if an offset beyond the log end looks like a Unix timestamp, in any unit
    from seconds to nanoseconds.

    The user has probably meant a time. Used as an offset, the number would be clamped to the log
    end, and every record would be skipped.
    """
    for per_second in (1, 10**3, 10**6, 10**9):
        if offset > log_end_offset and offset // per_second in _PLAUSIBLE_EPOCH_SECONDS:
            raise ConfigError(
                f"{offset} looks like a time, not like an offset: the log ends at "
                f"{log_end_offset}. Write the time as {time_text(offset * 1_000 // per_second)}"
            )


def parse_partitions(text: str, topic: str, count: int, chosen_max: int | None = None) -> list[int]:
    """Parse ``0,2,10-19`` for a topic with `count` partitions. Empty means all of them."""
    limit = count if chosen_max is None else chosen_max
    chosen: set[int] = set()
    for part in text.split(",") if text.strip() else [f"0-{count - 1}"]:
        match = _RANGE.fullmatch(part.strip())
        if match is None or int(match[1]) > int(match[2] or match[1]):
            raise ConfigError(
                f"'{part[:_TIME_TEXT_CHARACTERS_MAX]}' is no partition; write 3, or several as "
                "0,2,10-19"
            )
        first, last = int(match[1]), int(match[2] or match[1])
        if last >= count:
            raise UnknownPartitionError(
                f"topic '{topic}' has partitions 0 to {count - 1}, not {last}"
            )
        chosen.update(range(first, min(last, first + limit) + 1))
        if len(chosen) > limit:
            raise ConfigError(
                f"one request reads at most {limit} partitions; choose some, for example "
                f"with partition=0-{limit - 1}"
            )
    return sorted(chosen)


def time_text(timestamp_ms: int) -> str:
    """Format a time as '2026-01-31 12:00:00.123 UTC'. Whole seconds have no fraction."""
    try:
        moment = (_EPOCH + timestamp_ms * _MILLISECOND).replace(tzinfo=None)
    except OverflowError:
        return f"{timestamp_ms} ms after 1970"
    return moment.isoformat(" ", "milliseconds" if timestamp_ms % 1_000 else "seconds") + " UTC"


def cursor_text(offsets: Mapping[int, int]) -> str:
    return ",".join(f"{index}:{offset}" for index, offset in sorted(offsets.items()))


def _normalize_text(text: str) -> str:
    """Normalize spaces and the typographic minus, which text copied from a page may have."""
    return " ".join(text.replace("\N{MINUS SIGN}", "-").split())


def _parse_partition_offsets(text: str, partitions: int | None) -> dict[int, int]:
    pairs = [(int(index), int(offset)) for index, offset in re.findall(r"(\d+):(\d+)", text)]
    cursor = dict(pairs)
    if len(cursor) < len(set(pairs)):
        raise ConfigError(
            f"the cursor '{text[:_TIME_TEXT_CHARACTERS_MAX]}' has two offsets for one partition"
        )
    is_of_other_topic = partitions is not None and min(cursor) >= partitions
    if resembles_time_of_day(text) and (is_of_other_topic or text != cursor_text(cursor)):
        raise ConfigError(
            f"write 'today {text}' (UTC) for a time of day, because '{text}' resembles a partition "
            f"and an offset; other times are written as {TIME_FORMS}"
        )
    if is_of_other_topic:
        raise UnknownPartitionError(
            f"the cursor '{text[:_TIME_TEXT_CHARACTERS_MAX]}' belongs to another topic: this one "
            f"has no partition {min(cursor)}"
        )
    return cursor


def _parse_ago_ms(text: str) -> int | None:
    if text.lower() == "now":
        return 0
    match = re.fullmatch(r"(?:now ?)?- ?(.+)|(.+) ago", text, re.IGNORECASE)
    return None if match is None else parse_duration_ms(match[1] or match[2])


def _parse_calendar_time(match: re.Match[str], now_ms: int, default_zone: tzinfo) -> Moment:
    """Return the time of a match of `_DATE_AND_TIME`."""
    text, day, time_of_day = match[0], (match["day"] or "today").upper(), match["clock"] or "00:00"
    zone = default_zone if match["zone"] is None else _parse_zone(match)
    is_relative = day in ("TODAY", "YESTERDAY")
    if is_relative:
        today = (_EPOCH + now_ms * _MILLISECOND).astimezone(zone).date()
        day = str(today - timedelta(days=day == "YESTERDAY"))
    try:
        padding = "0" if time_of_day[1] == ":" else ""
        moment = datetime.fromisoformat(f"{day}T{padding}{time_of_day}").replace(tzinfo=zone)
    except ValueError as error:
        raise ConfigError(f"'{text}' is not a date and time: {error}") from None
    # The two values of `fold` have different offsets only while the clocks change.
    if moment.utcoffset() != (other := moment.replace(fold=1)).utcoffset():
        raise ConfigError(
            f"'{text}' is ambiguous, since the clocks of {zone} change at that time; write "
            f"{moment.isoformat()} or {other.isoformat()}"
        )
    timestamp_ms = max(0, round((moment - _EPOCH) / _MILLISECOND))
    next_day_ms = None
    if not match["clock"] and moment.date() < date.max:
        next_day_ms = round((moment + timedelta(days=1) - _EPOCH) / _MILLISECOND)
    if match["zone"] is not None and not is_relative:
        return Moment(timestamp_ms, next_day_ms=next_day_ms)
    note = time_text(timestamp_ms)
    if moment.utcoffset():
        note = f"{moment:%Y-%m-%d %H:%M:%S} {zone} ({note})"
    return Moment(
        timestamp_ms,
        f"read as {note}",
        is_zone_assumed=match["zone"] is None,
        next_day_ms=next_day_ms,
    )


def _parse_zone(match: re.Match[str]) -> tzinfo:
    name = match["zone"].strip(" ()")
    if name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    # Without a time of day, 2026-01-31-12:00 may mean noon.
    if match["clock"] and (offset := _ZONE_OFFSET.fullmatch(match["zone"])):
        distance = timedelta(hours=int(offset["hours"]), minutes=int(offset["minutes"] or 0))
        return timezone(-distance if offset["sign"] == "-" else distance)
    # Abbreviations are refused: CST and IST each name three zones.
    if re.fullmatch(r"[A-Za-z]+(/[-+\w]+){1,2}", name, re.ASCII):
        try:
            return ZoneInfo(name)
        except KeyError, ValueError, OSError:
            pass
    raise ConfigError(
        f"'{match[0]}' is not a date and time: '{name}' is no known time zone; write the time "
        "with 24 hours, followed by UTC, an offset such as +01:00, or a name such as Europe/Berlin"
    )
