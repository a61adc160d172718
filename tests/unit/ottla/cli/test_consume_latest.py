"""`ottla consume --latest-per-key` prints the state of a topic, or fails."""

from __future__ import annotations

import json
import signal

import pytest

from ottla.cli.records.record_output import RecordPrinter
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch
from ottla.tools.search import TopicLog, latest_records

LATEST = ("consume", "t", "--latest-per-key", "--key")
TRANSACTION = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0, "transactional": True}


@pytest.fixture
def send(ottla):
    """Creates the topics t and u, and returns a function that appends (key, value) pairs."""
    for topic in "tu":
        ottla.kafka.create(topic, 2)

    def append(*pairs, topic="t", partition=0, timestamp=5, headers=(), **producer):
        records = [(key, value, headers, timestamp) for key, value in pairs]
        ottla.kafka.append(topic, partition, build_batch(records, **producer))

    return append


def after_first_fetch(monkeypatch, action):
    fetch, actions = TopicLog.fetch, [action]

    def fetch_and_act(*arguments):
        fetched = fetch(*arguments)
        if actions:
            actions.pop()()
        return fetched

    monkeypatch.setattr(TopicLog, "fetch", fetch_and_act)


def test_each_key_that_is_not_deleted_has_its_latest_value(ottla, send):
    send((b"c", b"1"), (b"b", b"1"), (b"a", b"1"), (b"b", None), (b"c", None))
    send((b"a", b"2"), (b"c", b"3"), timestamp=1)
    done = ottla(*LATEST)
    assert (done.code, done.output, done.errors) == (0, b"a\t2\nc\t3\n", "")
    assert ottla(*LATEST, "-n", "1").output == b"a\t2\n"


def test_empty_keys_and_values_count_and_records_without_a_key_are_reported(ottla, send):
    send((b"", b"1"), (b"", b"2"), (b"a", b"1"), (b"a", b""), (None, b"3"), (None, None))
    done = ottla(*LATEST)
    assert done.output == b"\t2\na\t\n"
    assert "records without a key are left out: 2" in done.errors


@pytest.mark.parametrize(
    "options", [["--json"], ["--format", "%t %p %o %T %h %K %S"], ["--decode"]]
)
def test_a_record_is_printed_as_without_the_option(ottla, send, options):
    send((b"\xff", b'{"a": 1}'), partition=1, headers=(("h", b"\0"), ("h", None)))
    expected = ottla("consume", "t", "--to-end", *options).output
    assert ottla("consume", "t", "--latest-per-key", *options).output == expected != b""


@pytest.mark.parametrize("option", ["--where=city=Lima", "--filter=city = Lima", "--contains=lima"])
def test_a_filter_brings_no_older_value_back(ottla, send, option):
    lima, oslo = (json.dumps({"city": city}).encode() for city in ("Lima", "Oslo"))
    send((b"moved", lima), (b"deleted", lima), (b"moved", oslo), (b"deleted", None))
    done = ottla(*LATEST, option)
    assert (done.output, done.errors) == (b"", "No record matches.\n")
    send((b"stays", lima))
    assert ottla(*LATEST, option).output == b"stays\t" + lima + b"\n"


@pytest.mark.parametrize(("old", "new"), [(0, 1), (1, 0)])
def test_the_timestamp_decides_between_partitions(ottla, send, old, new):
    send((b"a", b"old"), (b"b", b"old"), (b"c", None), partition=old, timestamp=1)
    send((b"a", b"new"), (b"b", None), (b"c", b"new"), partition=new, timestamp=2)
    done = ottla(*LATEST)
    assert done.lines == ["a\tnew", "c\tnew"]
    assert f"Values left out: 2, such as offset 0 in partition {old} of topic 't'" in done.errors
    assert ottla(*LATEST, "-p", str(old)).lines == ["a\told", "b\told"]


def test_a_value_wins_over_a_tombstone_of_the_same_time_in_another_partition(ottla, send):
    send((b"a", b"1"))
    send((b"a", None), partition=1)
    assert ottla(*LATEST).lines == ["a\t1"]


def test_each_topic_has_its_own_keys(ottla, send):
    send((b"a", b"1"), (b"b", b"1"))
    send((b"a", b"2"), (b"b", None), topic="u")
    assert ottla("consume", "t", "u", "--latest-per-key", "--key").lines == ["a\t1", "b\t1", "a\t2"]


@pytest.mark.parametrize(("is_commit", "lines"), [(True, ["a\t2"]), (False, ["a\t1", "b\t1"])])
def test_a_transaction_counts_only_when_it_is_committed(ottla, send, is_commit, lines):
    send((b"a", b"1"), (b"b", b"1"))
    send((b"a", b"2"), (b"b", None), **TRANSACTION)
    done = ottla(*LATEST)
    assert (done.code, done.output) == (1, b"")
    ottla.kafka.append("t", 0, end_transaction_batch(7, 0, 0, is_commit=is_commit, timestamp_ms=5))
    assert ottla(*LATEST).lines == lines


def test_a_value_that_arrives_during_the_read_counts(ottla, send, monkeypatch):
    send((b"a", b"1"))
    after_first_fetch(monkeypatch, lambda: send((b"a", b"2")))
    assert ottla(*LATEST).lines == ["a\t2"]


def test_a_value_that_retention_deletes_during_the_read_does_not_count():
    latest = latest_records.LatestRecords()
    latest.add(latest_records.ConsumerRecord("t", 0, n, 5, b"%d" % n, b"", ()) for n in range(2))
    latest.forget_before("t", 0, 1)
    assert [record.key for record in latest.values("t")] == [b"1"]
    latest.close()


@pytest.mark.parametrize(
    "option", ["--group=g", "--share=g", "--offset=1", "--from=1", "--until=1", "--last=1", "-f"]
)
def test_an_option_that_reads_a_part_or_never_ends_is_refused(ottla, option):
    done = ottla(*LATEST, option)
    assert done.code == 2
    assert "--latest-per-key and --" in done.errors


def test_ctrl_c_during_the_read_prints_no_state(ottla, send, monkeypatch):
    send((b"a", b"1"))
    after_first_fetch(monkeypatch, lambda: signal.raise_signal(signal.SIGINT))
    done = ottla(*LATEST)
    assert (done.code, done.output) == (130, b"")
    assert "nothing was printed" in done.errors


def test_ctrl_c_during_the_output_reports_that_keys_are_missing(ottla, send, monkeypatch):
    send((b"a", b"1"), (b"b", b"1"))
    show = RecordPrinter.__call__

    def show_and_interrupt(printer, record):
        show(printer, record)
        signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(RecordPrinter, "__call__", show_and_interrupt)
    done = ottla(*LATEST)
    assert (done.code, done.lines) == (130, ["a\t1"])
    assert "the output lacks keys" in done.errors


def test_a_full_disk_fails_the_command_before_its_first_record(ottla, send, monkeypatch):
    send((b"a", b"1"), (b"b", bytes(30_000)))
    schema = latest_records._SCHEMA + "PRAGMA temp.max_page_count = 5;"
    monkeypatch.setattr(latest_records, "_SCHEMA", schema)
    done = ottla(*LATEST)
    assert (done.code, done.output) == (1, b"")
    assert "disk is full; free some space, or set TMPDIR" in done.errors
