"""A time in `ottla consume` selects records by their timestamps, in whatever order they are."""

from __future__ import annotations

import pytest

from ottla.cli.records import stored_records
from ottla.record.build import build_batch
from tests.support.client.command_line import CommandLine

BASE_MS = 1_700_000_000_000
FROM, UNTIL = ("--from", str(BASE_MS + 10)), ("--until", str(BASE_MS + 20))


@pytest.fixture(autouse=True)
def topic(ottla: CommandLine) -> None:
    ottla.kafka.create("t")
    for deltas in ((2, 10, 90, 11), (1, 20), (19, 95)):
        records = [(None, b"%d" % delta, (), BASE_MS + delta) for delta in deltas]
        ottla.kafka.append("t", 0, build_batch(records))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ((*FROM, *UNTIL), "10 11 19"),
        (UNTIL, "2 10 11 1 19"),
        ((*FROM, "--to-end"), "10 90 11 20 19 95"),
        ((*FROM, "--timeout", "1"), "10 90 11 20 19 95"),
        ((*FROM, *UNTIL, "--last", "2"), "11 19"),
        ((*FROM, *UNTIL, "--max-messages", "2"), "10 11"),
        ((*FROM, *UNTIL, "--contains", "9"), "19"),
        ((*FROM, "--until", "5"), "10 90 11"),
        (("--from", "3", *UNTIL), "11 1 19"),
    ],
)
def test_a_time_selects_exactly_the_records_with_such_timestamps(
    ottla: CommandLine, options: tuple[str, ...], expected: str
) -> None:
    assert ottla("consume", "t", *options).lines == expected.split()


def test_a_long_search_shows_its_progress(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stored_records, "_PROGRESS_SECONDS", 0.0)
    assert " of 8 offsets." in ottla("consume", "t", *UNTIL).errors


def test_a_cursor_that_resembles_a_time_of_day_is_explained(ottla: CommandLine) -> None:
    result = ottla("consume", "t", "--from", "0:30", "--to-end")
    assert (
        "read as offset 30 in partition 0; for a time of day, write 'today 0:30'" in result.errors
    )


def test_the_same_date_in_from_and_until_gets_a_warning(ottla: CommandLine) -> None:
    result = ottla("consume", "t", "--from", "2023-11-14", "--until", "2023-11-14")
    assert result.lines == []
    assert "give --until the next day" in result.errors
