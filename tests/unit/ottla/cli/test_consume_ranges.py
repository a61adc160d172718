"""`ottla consume` reads a part of a topic, finds records in it, and ends."""

from __future__ import annotations

import json

import pytest

from ottla.cli.records.record_output import RecordPrinter
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.record.build import BatchBuilder, build_batch

NOON_MS = 1_769_860_800_000  # 2026-01-31 12:00 UTC


@pytest.fixture(autouse=True)
def topic(ottla):
    """Order n was written n minutes after noon. Partition 2 is empty."""
    ottla.kafka.create("t", 3)
    for n in range(10):
        value = json.dumps({"n": n, "city": "Köln" if n % 3 == 0 else ""}).encode()
        record = (b"k%d" % n, value, (), NOON_MS + n * 60_000)
        ottla.kafka.append("t", n % 2, build_batch([record]))


def numbers(done):
    assert done.code == 0, done.errors
    return [json.loads(line)["n"] for line in done.lines]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--to-end"], range(10)),
        (["--to-end", "-n", "3"], range(3)),
        (["--to-end", "-p", "1", "-o", "3"], [7, 9]),
        (["--to-end", "-p", "2"], []),
        (["--last", "3"], [7, 8, 9]),
        (["--last", "0"], []),
        (["--last", "99"], range(10)),
        (["--last", "2", "--until", "2026-01-31 12:05"], [3, 4]),
        (["--last", "2", "--follow", "--timeout", "1"], [8, 9]),
        (["--from", "2026-01-31T13:02+01:00", "--until", str(NOON_MS + 300_000)], [2, 3, 4]),
        (["--from", "2026-01-31 12:08", "--timeout", "1"], [8, 9]),
        (["--from", "2026-02-01", "--to-end"], []),
        (["--from", "0:4,1:3,2:0", "--to-end"], [7, 8, 9]),
        (["--from", "-1", "--to-end"], [8, 9]),
        (["--until", "2"], range(4)),
        (["--until", "99"], range(10)),
        (["--to-end", "--contains", "Köln"], [0, 3, 6, 9]),
        (["--from-beginning", "--contains", "Köln", "-n", "2"], [0, 3]),
        (["--last", "2", "--contains", "Köln"], [6, 9]),
        (["--to-end", "--with-key", "k4"], [4]),
        (["--to-end", "--where", "n=7"], [7]),
        (["--to-end", "--where", "n>=3", "--where", "city=Köln", "--where", "n!=6"], [3, 9]),
        (["--to-end", "--filter", "n < 2 or city = Köln", "--filter", "key() != k3"], [0, 1, 6, 9]),
        (["--last", "3", "--where", "city="], [5, 7, 8]),
        (["-p", "1", "-o", "0", "--contains", "Köln", "-n", "2"], [3, 9]),
    ],
    ids=str,
)
def test_the_options_select_records(ottla, options, expected):
    assert numbers(ottla("consume", "t", *options)) == list(expected)


def test_gaps_and_markers_are_not_counted_and_do_not_delay_the_end(ottla):
    builder = BatchBuilder()
    for n, delta in ((10, 0), (11, 50)):
        builder.append(None, b'{"n": %d}' % n, (), NOON_MS + n * 60_000, offset_delta=delta)
    ottla.kafka.append("t", 0, builder.build())
    ottla("produce", "t", "-p", "0", "--transactional-id", "x", stdin=b'{"n": 12}')
    assert numbers(ottla("consume", "t", "-p", "0", "--last", "4")) == [8, 10, 11, 12]
    assert len(numbers(ottla("consume", "t", "--to-end"))) == 13
    assert len(numbers(ottla("consume", "t", "--to-end", "-g", "readers"))) == 13
    assert numbers(ottla("consume", "t", "--to-end", "-g", "readers")) == []


def test_an_assumed_zone_and_an_empty_result_are_reported(ottla):
    done = ottla("consume", "t", "--from", "2026-01-31 12:08", "-e", "--contains", "Paris")
    assert done.errors == "--from is read as 2026-01-31 12:08:00 UTC.\nNo record matches.\n"


@pytest.mark.parametrize(
    "options",
    [
        ["--from", "01/02/2026"],
        ["--from", "10:30"],
        ["--from", "-1h", "--until", "-2h"],
        ["--from", "-1h", "--from-beginning"],
        ["--from", "1769860800"],
        ["--contains", ""],
        ["--where", "n=1", "--where", ""],
        ["--where", "=1"],
        ["--where", "n~=1"],
        ["--filter", " "],
        ["--filter", "n >"],
        ["-g", "x", "--filter", "n > 1"],
        ["-g", "x", "--last", "1"],
        ["-g", "x", "--contains", "a"],
        ["--share", "x"],
        ["-p", "0", "-o", "30"],
    ],
    ids=str,
)
def test_a_request_that_could_mislead_is_refused(ottla, options):
    done = ottla("consume", "t", "--to-end", *options)
    assert done.code != 0
    assert "bug" not in done.errors
    assert done.output == b""


def test_avro_is_decoded_beside_its_bytes(ottla, tmp_path):
    fields = [{"name": "n", "type": "long"}]
    (path := tmp_path / "schema").write_text(
        json.dumps({"type": "record", "name": "a", "fields": fields})
    )
    ottla.kafka.append("t", 2, build_batch([(None, b"\x80\x01", (), 0)]))
    read = ("consume", "t", "-e", "-p", "2", "--schema", str(path), "--where", "n=64")
    assert numbers(ottla(*read)) == [64]
    assert ottla(*read, "--raw").output == b"\x80\x01\n"
    printed = ottla(*read, "--json").json
    assert (printed["value_base64"], json.loads(printed["value_decoded"])) == ("gAE=", {"n": 64})


def test_a_record_cannot_control_a_terminal(capsys, monkeypatch):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    hostile = "\x1b]0;title\x07\x9b2J\r\n\u202e".encode() + b"\xff"
    show = RecordPrinter(None, with_key=True, as_json=False)
    show(ConsumerRecord("t", 0, 0, 0, hostile, hostile, ()))
    key, value = capsys.readouterr().out.removesuffix("\n").split("\t")
    assert key == value
    assert value.isprintable()
    assert "title" in value


def test_where_reads_everything_behind_the_sign_as_the_value(ottla):
    ottla("produce", "t", stdin=b'{"n": 11, "the query": "1 or n=2"}')
    done = ottla("consume", "t", "--to-end", "--where", "the query=1 or n=2")
    assert numbers(done) == [11]
    assert "use --filter" in done.errors
    ottla("produce", "t", stdin=b'{"n": 10, "a>=b": "x=y"}')
    assert numbers(ottla("consume", "t", "--to-end", "--where", '["a>=b"] = x=y')) == [10]


@pytest.mark.parametrize("options", [["--key", "k5"], ["--key=k5"]])
def test_a_value_after_key_names_the_filter(ottla, options):
    done = ottla("consume", "t", *options, "--to-end")
    assert done.code == 2
    assert "--with-key" in done.errors


@pytest.mark.parametrize(
    ("options", "expected"), [(["--to-end"], range(10)), (["--last", "2"], [8, 9])]
)
def test_a_key_that_is_in_several_partitions_is_printed_by_time(ottla, options, expected):
    ottla.kafka.create("grown", 5)
    for n in range(10):
        record = (b"moved", b'{"n": %d}' % n, (), NOON_MS + n)
        ottla.kafka.append("grown", n % 5, build_batch([record]))
    assert numbers(ottla("consume", "grown", "--with-key", "moved", *options)) == list(expected)
