"""Prints the output of `ottla dlt`.

A *letter* is a record in a dead letter topic, which a consumer failed to process. It is *done* once
it has been retried or skipped, and *waiting* until then.

Any producer can write a letter, so its contents are not trusted. All its texts pass through
`printable`, and JSON is printed as ASCII, so that no control character reaches the terminal.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from itertools import islice
from typing import Any

from ottla.cli.terminal.output import print_table, say
from ottla.client.admin import Admin
from ottla.client.connections.leaders import TopicPartition
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.dead_letters.expiry import Expiries, Expiry
from ottla.dead_letters.failure import Failure, read_failure
from ottla.dead_letters.progress import Progress
from ottla.dead_letters.retry import Report, Selection
from ottla.record.json_format import record_json

COUNTED_LETTERS_MAX = 10_000
_BRIEF_CHARACTERS_MAX = 120

Retried = Mapping[TopicPartition, Progress] | None
"""For each partition, which letters are done. It is None if the user may not see that."""


@dataclass(slots=True)
class Summary:
    """The waiting letters of a topic. With `has_more`, only the first letters are counted."""

    topic: str
    waiting: int = 0
    has_more: bool = False
    oldest_timestamp_ms: int | None = None
    latest_error: str | None = None


def summarize(topic: str, letters: Iterator[ConsumerRecord]) -> Summary:
    """Summarize the waiting dead letters of a topic.

    The letters are read in order to count them. Subtracting offsets would count too many, because
    transaction markers and aborted records have offsets too.
    """
    oldest = latest = next(letters, None)
    if oldest is None or latest is None:
        return Summary(topic)
    count = 1
    for letter in islice(letters, COUNTED_LETTERS_MAX - 1):
        count += 1
        if letter.timestamp < oldest.timestamp:
            oldest = letter
        if letter.timestamp >= latest.timestamp:
            latest = letter
    has_more = next(letters, None) is not None
    return Summary(
        topic, count, has_more, oldest.timestamp, _error_text(read_failure(latest.headers))
    )


def print_summaries(summaries: list[Summary], *, as_json: bool) -> None:
    if as_json:
        _print_json([asdict(summary) for summary in summaries])
    elif not summaries:
        say("There are no dead letter topics.")
    else:
        rows = [
            [
                summary.topic,
                f"{summary.waiting}{'+' if summary.has_more else ''}",
                _timestamp_text(summary.oldest_timestamp_ms),
                printable(summary.latest_error),
            ]
            for summary in summaries
        ]
        print_table(["Topic", "#Waiting", "Oldest", "Latest error"], rows)


def print_letters(
    letters: Iterable[ConsumerRecord],
    retried: Retried,
    *,
    as_json: bool,
    admin: Admin | None = None,
) -> None:
    """Print each letter as soon as it is read: a few lines of text, or one line of JSON.

    `admin` looks up the current retention of records that have no copy.
    """
    is_empty, expiries = True, Expiries(admin)
    for letter in letters:
        is_empty, expiry = False, expiries.of(letter)
        if as_json:
            say(json.dumps(_dead_letter_json(letter, retried, expiry)))
        else:
            say(
                "\n".join(_dead_letter_lines(letter, retried, expiry, _BRIEF_CHARACTERS_MAX)) + "\n"
            )
    if is_empty and not as_json:
        say("No letters wait.")


def print_letter(
    letter: ConsumerRecord, retried: Retried, *, as_json: bool, admin: Admin | None = None
) -> None:
    """Print one letter in full."""
    if as_json:
        print_letters([letter], retried, as_json=True, admin=admin)
        return
    lines = _dead_letter_lines(letter, retried, Expiries(admin).of(letter), None)
    stacktrace = read_failure(letter.headers).stacktrace
    lines += [
        f"  header  {printable(name)}: {printable(value)}"
        for name, value in letter.headers
        if not (stacktrace and name.endswith("exception-stacktrace"))
    ]
    if stacktrace:
        trace_lines = stacktrace.expandtabs(4).rstrip().replace("\r\n", "\n").split("\n")
        lines += [f"  | {printable(line)}" for line in trace_lines]
    say("\n".join(lines))


def print_report(report: Report, selection: Selection, *, executed: bool, as_json: bool) -> None:
    sent = sorted(report.sent.items())
    if as_json:
        _print_json(
            {
                "executed": executed,
                "sent": [{"topic": t, "partition": p, "records": n} for (t, p), n in sent],
                "unconfirmed": report.unconfirmed,
                "without_headers": report.without_headers,
                "duplicates": report.duplicates,
                "unsendable": report.unsendable,
                "held_back": report.held_back,
                "skipped_superseded": report.skipped_superseded,
                "skipped_unsendable": report.skipped_unsendable,
                "problems": [asdict(problem) for problem in report.problems],
            }
        )
        return
    if sent:
        rows = [[topic, str(partition), str(count)] for (topic, partition), count in sent]
        print_table(["To topic", "#Partition", "#Records"], rows)
    for problem in report.problems:
        place = f"{selection.topic}-{problem.partition} offset {problem.offset}"
        say(f"Cannot send {place}: {printable(problem.reason)}")
        if problem.topic_to_allow:
            say(f"  If you expect that topic, add --allow-topic {problem.topic_to_allow}")
        if problem.outcome == "stops_partition":
            say(f"  This letter and the later ones of partition {problem.partition} keep waiting.")
    send, skip = ("Sent", "Skipped") if executed else ("Would send", "Would skip")
    say(f"{send} {_count_with_noun(report.sent.total(), 'record')}.")
    if report.overwriting:
        say(f"{report.overwriting} of them could replace a newer value of the key.")
    if report.unconfirmed:
        say(
            f"The outcome is unknown for {_count_with_noun(report.unconfirmed, 'further record')}. "
            "Run the command again: it sends only what still waits."
        )
    if report.without_headers:
        say(f"{send} {report.without_headers} of them without headers: the original is deleted.")
    if report.duplicates:
        further = _count_with_noun(report.duplicates, "further letter")
        say(f"{'Finished' if executed else 'Would finish'} {further} about the same records.")
    if report.skipped_superseded:
        say(f"{skip} {_count_with_noun(report.skipped_superseded, 'superseded letter')}.")
    if report.skipped_unsendable:
        say(f"{skip} {_count_with_noun(report.skipped_unsendable, 'unsendable letter')}.")
    if report.skipped:
        say("A skipped letter is finished: no later retry sends its record.")
    if report.held_back:
        say(f"Held back {_count_with_noun(report.held_back, 'letter')}.")


def printable(text: str | bytes | None, characters_max: int | None = None) -> str:
    """Return `text` as one line, with escapes for invalid bytes and control characters.

    A text longer than `characters_max` is shortened in the middle. The end is kept because the
    error messages of Spring Kafka end with the cause.
    """
    if text is None:
        return "-"
    if isinstance(text, bytes):
        text = text.decode(errors="backslashreplace")
    if characters_max is not None and len(text) > characters_max:
        half = characters_max // 2
        text = f"{text[:half]}…{text[-half:]}"
    return "".join(
        character if character.isprintable() else ascii(character)[1:-1] for character in text
    )


def _dead_letter_lines(
    letter: ConsumerRecord, retried: Retried, expiry: Expiry | None, characters_max: int | None
) -> list[str]:
    failure = read_failure(letter.headers)
    topic, partition, offset, group = (
        "?" if value is None else printable(str(value), characters_max)
        for value in (failure.topic, failure.partition, failure.offset, failure.group)
    )
    progress, state = _progress_of(letter, retried), ""
    if progress.is_done(letter.offset):
        state = ", skipped" if progress.is_skipped(letter.offset) else ", done"
    content = [
        f"  key     {printable(letter.key, characters_max)}",
        f"  value   {printable(letter.value, characters_max)}",
    ]
    return [
        f"Partition {letter.partition}, offset {letter.offset}, "
        f"{_timestamp_text(letter.timestamp)}{state}",
        f"  from    {topic}, partition {partition}, offset {offset}, group {group}",
        f"  error   {printable(_error_text(failure), characters_max)}",
        *(content if expiry is None else [f"  record  {expiry.text}"]),
    ]


def _dead_letter_json(
    letter: ConsumerRecord, retried: Retried, expiry: Expiry | None
) -> dict[str, Any]:
    failure, progress = read_failure(letter.headers), _progress_of(letter, retried)
    return record_json(letter) | {
        "done": None if retried is None else progress.is_done(letter.offset),
        "known_skipped": progress.is_skipped(letter.offset),
        "original": {
            "topic": failure.topic,
            "partition": failure.partition,
            "offset": failure.offset,
            "timestamp": failure.timestamp_ms,
            "expires": None if expiry is None else expiry.timestamp_ms,
        },
        "group": failure.group,
        "exception": failure.exception,
        "message": failure.message,
        "stacktrace": failure.stacktrace,
    }


def _progress_of(letter: ConsumerRecord, retried: Retried) -> Progress:
    return (retried or {}).get((letter.topic, letter.partition), Progress())


def _error_text(failure: Failure) -> str | None:
    kind = (failure.exception or "").rpartition(".")[2]
    return ": ".join(filter(None, (kind, failure.message))) or None


def _timestamp_text(timestamp_ms: int | None) -> str:
    if timestamp_ms is None or timestamp_ms < 0:
        return "-"
    try:
        return datetime.fromtimestamp(timestamp_ms / 1000, UTC).isoformat(timespec="seconds")
    except ValueError, OverflowError, OSError:
        return f"{timestamp_ms} ms after 1970"


def _count_with_noun(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _print_json(value: object) -> None:
    say(json.dumps(value, indent=2))
