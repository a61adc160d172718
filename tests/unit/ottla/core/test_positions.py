from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ottla.core.errors import ConfigError
from ottla.core.text import units
from ottla.core.text.positions import (
    Position,
    UnknownPartitionError,
    check_offset,
    cursor_text,
    parse_partitions,
    parse_position,
    parse_time,
    time_text,
)

NOON = int(datetime(2026, 1, 31, 12, tzinfo=UTC).timestamp()) * 1000
HOUR = 3_600_000
quick = settings(max_examples=60, derandomize=True, deadline=None)


@pytest.mark.parametrize(
    ("text", "hours", "has_note"),
    [
        ("2026-01-31T12:00:00Z", 0, False),
        ("2026-01-31t12:00:00z", 0, False),
        (" 2026-01-31\N{NO-BREAK SPACE}12:00:00.000 UTC\n", 0, False),
        ("20260131T120000Z", 0, False),
        ("2026-01-31T13:00:00+01:00", 0, False),
        ("2026-01-31T13:00:00 01:00", 0, False),  # from a URL
        ("2026-01-31 17:30:00 +0530", 0, False),
        ("2026-01-31T08:30-03:30", 0, False),
        ("2026-01-31 13:00 UTC+1", 0, False),
        ("2026-01-31 13:00 Europe/Berlin", 0, False),
        ("2026-01-31 12:00", 0, True),
        ("2026-01-31 12:00:00,000", 0, True),
        ("2026-01-31T12", 0, True),
        ("2026-01-31 9:00", -3, True),
        ("2026-01-31", -12, True),
        (str(NOON), 0, True),
        (f"@{NOON // 1000}", 0, True),
        ("now", 0, True),
        ("-2h", -2, True),
        ("\N{MINUS SIGN}2h", -2, True),
        ("now-1d", -24, True),
        ("1 h 30 min ago", -1.5, True),
        ("today", -12, True),
        ("Yesterday", -36, True),
        ("yesterday 14:00", -22, True),
        ("today 10:30 +01:00", -2.5, True),
        ("10:30:00", -1.5, True),
    ],
)
def test_a_time_is_the_same_as_a_time_and_as_a_position(text, hours, has_note):
    moment = parse_time(text, now_ms=NOON)
    assert moment.timestamp_ms == NOON + hours * HOUR
    assert (moment.note is not None) == has_note
    assert not has_note or time_text(moment.timestamp_ms) in moment.note
    assert parse_position(text, now_ms=NOON) == Position("time", moment=moment)


def test_an_assumed_zone_is_named_and_decides_which_day_it_is():
    moment = parse_time("today", now_ms=NOON, zone=timezone(timedelta(hours=13)))
    assert moment.is_zone_assumed
    assert moment.note == "read as 2026-02-01 00:00:00 UTC+13:00 (2026-01-31 11:00:00 UTC)"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "no place in a log"),
        ("01/02/2026", "2026-01-31"),
        ("1.500", "no place in a log"),
        ("2026-02-30", "not a date and time"),
        ("2026-01-31 12:00 CST", "'CST' is no known time zone"),
        ("2026-01-31 1:00 pm", "24 hours"),
        ("2026-01-31 12:00 Mars/Olympus", "no known time zone"),
        ("2026-01-31-12:00", "not a date and time"),
        ("2026-10-25 02:30 Europe/Berlin", r"ambiguous.*\+02:00 or .*\+01:00"),
        ("2026-03-29 02:30 Europe/Berlin", "ambiguous"),
        ("2h", "write -2h"),
        ("10:30", "today 10:30"),
        ("01:05", "today 01:05"),
        ("7:100", "no partition 7"),
        ("0:1,0:2", "two offsets"),
        pytest.param("9" * 5000, "no place in a log", id="long"),
    ],
)
def test_ambiguous_text_is_refused_with_what_to_write(text, words):
    with pytest.raises(ConfigError, match=words):
        parse_position(text, now_ms=NOON, partitions=3)


@pytest.mark.parametrize(
    ("text", "position"),
    [
        ("Earliest", Position("earliest")),
        ("end", Position("latest")),
        ("0", Position("offset", offset=0)),
        ("12,742", Position("offset", offset=12_742)),
        ("1769860800", Position("offset", offset=1_769_860_800)),
        (f"offset {NOON}", Position("offset", offset=NOON)),
        ("-100", Position("shift", shift=-100)),
        ("+5", Position("shift", shift=5)),
        ("0:17,1:4", Position("cursor", cursor={0: 17, 1: 4})),
        ("10:30", Position("cursor", cursor={10: 30})),
    ],
)
def test_positions_that_are_no_times(text, position):
    assert parse_position(text, now_ms=NOON, partitions=11) == position


@pytest.mark.parametrize("offset", [NOON // 1000, NOON, NOON * 10**3, NOON * 10**6])
def test_a_time_since_1970_is_an_offset_only_in_a_log_that_long(offset):
    check_offset(offset, offset)
    check_offset(999_999_999_999, 100)
    with pytest.raises(ConfigError, match="2026-01-31 12:00:00 UTC"):
        check_offset(offset, 100)


def test_partitions_are_numbers_and_ranges_of_the_topic():
    assert parse_partitions("", "t", 3) == [0, 1, 2]
    assert parse_partitions("4, 0-1", "t", 5) == [0, 1, 4]
    with pytest.raises(UnknownPartitionError, match="0 to 4, not 5"):
        parse_partitions("5", "t", 5)
    with pytest.raises(ConfigError, match="at most 2"):
        parse_partitions("", "t", 5, 2)


@quick
@given(
    st.integers(0, 10**17) | st.integers(0, 2 * NOON),
    st.dictionaries(st.integers(0, 30), st.integers(0, 99), min_size=1),
    st.integers(0, 3_599),
)
def test_what_is_printed_is_read_back(timestamp_ms, cursor, seconds):
    assert parse_time(time_text(timestamp_ms), now_ms=NOON).timestamp_ms == timestamp_ms
    assert parse_position(cursor_text(cursor), now_ms=NOON, partitions=31).cursor == cursor
    ago = parse_time(f"{units.time_text(seconds)} ago", now_ms=NOON)
    assert ago.timestamp_ms == NOON - seconds * 1000


@quick
@given(st.lists(st.sampled_from([*"-+:., TZ019h", "0001-01-01", "9999-12-31", "23:59", "today"])))
def test_any_text_is_a_position_or_a_config_error(parts):
    try:
        position = parse_position("".join(parts), now_ms=NOON)
    except ConfigError:
        return
    assert position.moment is None or position.moment.timestamp_ms >= 0
