"""Commands that read to the end wait for open transactions, and "the last N" are records."""

from __future__ import annotations

import signal

import pytest

from ottla.cli.records.record_output import RecordPrinter
from ottla.record.build import BatchBuilder, build_batch, empty_batch
from ottla.record.control import end_transaction_batch
from tests.support.client.command_line import CommandLine

BATCH_OFFSETS_MAX = 2**31 - 1


class Log:
    """Writes a topic's only partition."""

    def __init__(self, ottla: CommandLine, topic: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.kafka, self.topic, self.monkeypatch = ottla.kafka, topic, monkeypatch
        self.kafka.create(topic, 1)

    def append(self, batch: bytearray) -> None:
        self.kafka.append(self.topic, 0, batch)

    def send(self, *values: object) -> None:
        self.append(build_batch([(None, str(value).encode(), (), 5) for value in values]))

    def begin(self, value: object, producer_id: int = 7) -> None:
        records = [(None, str(value).encode(), (), 5)]
        self.append(
            build_batch(
                records,
                producer_id=producer_id,
                producer_epoch=0,
                base_sequence=0,
                transactional=True,
            )
        )

    def end(self, *, is_commit: bool) -> None:
        self.append(end_transaction_batch(7, 0, 0, is_commit=is_commit, timestamp_ms=5))

    def hide_second_record(self) -> None:
        self.send("first")
        self.begin("undecided")
        self.send("second")

    def during_the_wait(self, action) -> None:
        """Call `action` once, when the command has paused for a while."""
        wait, due_ms, actions = self.kafka.wait, self.kafka.clock.now_ms() + 10_000, [action]

        def wait_and_act(transports, timeout_ms):
            if actions and self.kafka.clock.now_ms() >= due_ms:
                actions.pop()()
            return wait(transports, timeout_ms)

        self.monkeypatch.setattr(self.kafka, "wait", wait_and_act)


@pytest.fixture
def log(ottla, monkeypatch):
    # A shell starts what runs in its background with SIGINT ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return Log(ottla, "t", monkeypatch)


READS_TO_THE_END = [
    "--to-end",
    "--to-end --group g",
    "--to-end -n 5",
    "--to-end --from -3",
    "--to-end --from 1970-01-01",
    "--last 3",
    "--until 99",
    "--until now",
]


@pytest.mark.parametrize("is_commit", [True, False])
@pytest.mark.parametrize("options", READS_TO_THE_END)
def test_a_read_to_the_end_waits_for_an_open_transaction(ottla, log, options, is_commit):
    log.hide_second_record()
    log.during_the_wait(lambda: log.end(is_commit=is_commit))
    done = ottla("consume", "t", *options.split())
    assert (done.code, done.lines) == (0, ["first", *["undecided"] * is_commit, "second"])
    assert done.errors.count("Waiting up to 75 s, because an open transaction hides") == 1


@pytest.mark.parametrize("options", READS_TO_THE_END)
def test_a_read_to_the_end_fails_without_output_if_the_transaction_stays_open(ottla, log, options):
    log.hide_second_record()
    done = ottla("consume", "t", *options.split())
    assert (done.code, done.output) == (1, b"")
    assert "from offset 1 on in partition 0 of topic 't'" in done.errors
    assert not ottla.kafka.committed


def test_a_transaction_in_a_later_topic_fails_the_command_before_its_first_record(
    ottla, log, monkeypatch
):
    log.send("first")
    Log(ottla, "u", monkeypatch).hide_second_record()
    done = ottla("consume", "t", "u", "--to-end", "--timeout", "2")
    assert (done.code, done.output) == (1, b"")
    assert "within 2 s" in done.errors


def test_records_and_transactions_that_arrive_during_the_wait_do_not_move_the_end(ottla, log):
    def go_on():
        log.send("later")
        log.begin("never decided", producer_id=8)
        log.end(is_commit=False)

    log.hide_second_record()
    log.during_the_wait(go_on)
    done = ottla("consume", "t", "--to-end")
    assert (done.code, done.lines) == (0, ["first", "second"])


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--to-end --isolation read_uncommitted", ["first", "undecided", "second"]),
        ("--to-end -g g --isolation read_uncommitted", ["first", "undecided", "second"]),
        ("--to-end --from -2 --isolation read_uncommitted", ["undecided", "second"]),
        ("--to-end -n 1", ["first"]),
        ("--until 1", ["first"]),
        ("--until 0:1 --last 5", ["first"]),
    ],
)
def test_a_read_that_needs_no_hidden_record_does_not_wait(ottla, log, options, expected):
    log.hide_second_record()
    done = ottla("consume", "t", *options.split())
    assert (done.code, done.lines) == (0, expected)
    assert "Waiting" not in done.errors


@pytest.mark.parametrize("options", ["--to-end", "--to-end --group g"])
def test_ctrl_c_during_the_wait_is_no_success(ottla, log, options):
    log.hide_second_record()
    log.during_the_wait(lambda: signal.raise_signal(signal.SIGINT))
    done = ottla("consume", "t", *options.split())
    assert (done.code, done.output) == (130, b"")


@pytest.mark.parametrize("options", ["--to-end", "--to-end --group g"])
def test_ctrl_c_before_the_end_is_no_success(ottla, log, options, monkeypatch):
    log.send(*range(2_001))
    show = RecordPrinter.__call__

    def show_and_interrupt(printer, record):
        show(printer, record)
        if record.offset == 0:
            signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(RecordPrinter, "__call__", show_and_interrupt)
    done = ottla("consume", "t", *options.split())
    assert done.code == 130
    assert ottla.kafka.committed.get(("t", 0), len(done.lines)) == len(done.lines) < 2_001


def test_following_from_behind_an_open_transaction_prints_no_earlier_record(ottla, log):
    log.hide_second_record()
    log.during_the_wait(lambda: log.end(is_commit=True))
    assert ottla("consume", "t", "--from", "2", "--timeout", "20").lines == ["second"]


@pytest.mark.parametrize("options", ["--from -1", "--last 1 --follow"])
def test_following_warns_if_a_transaction_hides_the_last_records(ottla, log, options):
    command = ["consume", "t", *options.split(), "--max-messages", "1"]
    log.hide_second_record()
    done = ottla(*command)
    assert done.lines == ["first"]
    assert "warning: the last records may be missing" in done.errors
    log.end(is_commit=True)
    done = ottla(*command)
    assert (done.lines, done.errors) == (["second"], "")


@pytest.mark.parametrize("command", ["list", "show t.dlt", "retry t.dlt --dry-run"])
def test_dead_letters_behind_an_open_transaction_are_not_left_out(ottla, monkeypatch, command):
    Log(ottla, "t.dlt", monkeypatch).hide_second_record()
    done = ottla("dlt", *command.split())
    assert (done.code, done.output) == (1, b"")
    assert "has not ended within 75 s" in done.errors


def test_the_last_n_are_records_whatever_else_has_offsets(ottla, log):
    log.send(0, 1, 2)
    for _ in range(5):  # the gap of an unclean election
        log.append(empty_batch(0, BATCH_OFFSETS_MAX - 1, 0))
    compacted = BatchBuilder()
    for number, delta in ((3, 0), (4, 20), (5, 50)):
        compacted.append(None, b"%d" % number, (), 5, offset_delta=delta)
    log.append(compacted.build())
    for value in (6, "aborted", 7, 8, "aborted"):
        log.begin(value)
        log.end(is_commit=value != "aborted")
    values = [str(number) for number in range(9)]
    for count in range(11):
        before, last = values[: max(0, 9 - count)], values[max(0, 9 - count) :]
        assert ottla("consume", "t", "--from", f"-{count}", "--to-end").lines == last
        assert ottla("consume", "t", "--from", f"-{count}", "--timeout", "1").lines == last
        assert ottla("consume", "t", "--last", str(count)).lines == last
        assert ottla("consume", "t", "--until", f"-{count}").lines == before
    uncommitted = ottla("consume", "t", "--from", "-2", "-e", "--isolation", "read_uncommitted")
    assert uncommitted.lines == ["8", "aborted"]


def test_the_last_n_may_begin_within_a_batch_that_is_partly_deleted(ottla, log):
    log.send(*range(6))
    ottla.kafka.topics["t"][0].start_offset = 2
    log.begin(6)
    log.end(is_commit=True)
    assert ottla("consume", "t", "--from", "-3", "-e").lines == ["4", "5", "6"]
    assert ottla("consume", "t", "--from", "-5", "-e").lines == ["2", "3", "4", "5", "6"]
