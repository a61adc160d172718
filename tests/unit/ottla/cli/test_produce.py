from __future__ import annotations

from pathlib import Path

import pytest

from ottla.core.errors import ErrorCode
from ottla.core.hashing import partition_for_key
from ottla.protocol.api import ApiKey
from ottla.record.compression import Compression
from tests.support.client.command_line import CommandLine


@pytest.fixture(autouse=True)
def topic(ottla: CommandLine) -> None:
    ottla.kafka.create("t", 3)


def records(ottla: CommandLine) -> list[tuple[bytes | None, bytes | None]]:
    return [(r.key, r.value) for partition in ottla.kafka.topics["t"] for r in partition.records()]


def test_lines_of_standard_input(ottla: CommandLine) -> None:
    done = ottla("produce", "t", stdin=b"one\n\ntwo \xc3\xa4\r\nlast without newline")
    assert done.code == 0
    assert done.text.startswith("4 records sent to t in ")
    values = {value for _, value in records(ottla)}
    assert values == {b"one", b"", b"two \xc3\xa4", b"last without newline"}
    assert {key for key, _ in records(ottla)} == {None}


def test_one_record(ottla: CommandLine) -> None:
    assert ottla("produce", "t", stdin=b"one\n").text.startswith("1 record sent")


def test_nothing(ottla: CommandLine) -> None:
    done = ottla("produce", "t", "--json")
    assert done.code == 0
    assert done.json["records"] == 0


def test_a_file(ottla: CommandLine, tmp_path: Path) -> None:
    path = tmp_path / "lines"
    path.write_bytes(b"".join(b"%d\n" % number for number in range(1000)))
    done = ottla("produce", "t", "--file", str(path), "--compression", "zstd", "--json")
    assert done.json["topic"] == "t"
    assert done.json["records"] == 1000
    assert len(records(ottla)) == 1000
    header, _ = next(p for p in ottla.kafka.topics["t"] if p.batches).batches[0]
    assert header.compression is Compression.ZSTD


def test_a_file_that_cannot_be_read(ottla: CommandLine, tmp_path: Path) -> None:
    done = ottla("produce", "t", "--file", str(tmp_path / "none"))
    assert done.code == 1
    assert done.errors == f"error: cannot read {tmp_path / 'none'}: No such file or directory\n"


def test_keys(ottla: CommandLine) -> None:
    ottla("produce", "t", "-k", "::", stdin=b"a::1\nb::2::3\n::4\n")
    assert sorted(records(ottla)) == [(b"", b"4"), (b"a", b"1"), (b"b", b"2::3")]
    index = partition_for_key(b"a", 3)
    assert b"1" in ottla.kafka.topics["t"][index].values()


def test_a_line_without_a_key(ottla: CommandLine) -> None:
    done = ottla("produce", "t", "-k", ":", stdin=b"a:1\nb:2\nnothing\nc:3\n")
    assert done.code == 1
    assert done.errors == (
        "error: line 3 has no key separator ':'; the 2 lines before it were sent\n"
    )
    assert len(records(ottla)) == 2


def test_a_partition_and_acks(ottla: CommandLine) -> None:
    ottla("produce", "t", "--partition", "2", "--acks", "1", stdin=b"v\n")
    assert ottla.kafka.topics["t"][2].values() == [b"v"]
    assert ottla.kafka.requests(ApiKey.PRODUCE)[0].acks == 1


@pytest.mark.parametrize(
    "arguments", [["--acks", "2"], ["--compression", "brotli"], ["--key-separator", ""]]
)
def test_wrong_usage(ottla: CommandLine, arguments: list[str]) -> None:
    assert ottla("produce", "t", *arguments).code == 2


def test_failures(ottla: CommandLine) -> None:
    done = ottla("produce", "no", stdin=b"v\n")
    assert done.code == 1
    assert "topic 'no' does not exist" in done.errors
    ottla.kafka.errors[ApiKey.PRODUCE].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    done = ottla("produce", "t", stdin=b"v\n")
    assert done.code == 1
    assert "line 1 was not delivered" in done.errors
    assert done.text == ""


def test_the_first_failure_ends_it(ottla: CommandLine, tmp_path: Path) -> None:
    path = tmp_path / "lines"
    path.write_bytes(b"x" * 999 + b"\n" * 1 + (b"y" * 999 + b"\n") * 20_000)
    ottla.kafka.errors[ApiKey.PRODUCE].extend([ErrorCode.TOPIC_AUTHORIZATION_FAILED] * 1_000)
    done = ottla("produce", "t", "--file", str(path))
    assert done.code == 1
    assert "not delivered" in done.errors
    refused = 1_000 - len(ottla.kafka.errors[ApiKey.PRODUCE])
    assert refused < 10  # of more than twenty batches: nobody waits for all to fail


def test_all_lines_are_one_transaction(ottla: CommandLine) -> None:
    kafka = ottla.kafka
    kafka.topics.clear()
    (partition,) = kafka.create("t")
    done = ottla("produce", "t", "--transactional-id", "x", stdin=b"a:1\nb:2\n")
    assert done.text.startswith("2 records sent to t in ")
    assert kafka.transactions["x"].state == "CompleteCommit"
    assert partition.aborted() == []
    bad = ("produce", "t", "--transactional-id", "x", "--key-separator", ":")
    done = ottla(*bad, stdin=b"c:3\nnone\n")
    assert done.code == 1
    assert "line 2 has no key separator ':'; the transaction is aborted" in done.errors
    assert kafka.transactions["x"].state == "CompleteAbort"
    assert len(partition.aborted()) == 1


def test_records_that_fail_abort_the_transaction(ottla: CommandLine) -> None:
    ottla.kafka.topics.clear()
    ottla.kafka.create("t")
    ottla.kafka.errors[ApiKey.PRODUCE].append(ErrorCode.INVALID_RECORD)
    done = ottla("produce", "t", "--transactional-id", "x", stdin=b"a\n")
    assert done.code == 1
    assert "line 1 was not delivered" in done.errors
    assert ottla.kafka.transactions["x"].state == "CompleteAbort"


def test_a_transaction_needs_all_acks(ottla: CommandLine) -> None:
    done = ottla("produce", "t", "--transactional-id", "x", "--acks", "1", stdin=b"a\n")
    assert done.code == 2
    assert "a transaction needs --acks all" in done.errors


LINES = "Öl:1\nb:2\nc:3\n"
SENT = [("Öl".encode(), b"1"), (b"b", b"2"), (b"c", b"3")]


@pytest.mark.parametrize(
    "data",
    [
        LINES.encode("utf-8-sig"),
        LINES.encode("utf-16"),
        LINES.replace("\n", "\r\n").encode(),
        LINES.replace("\n", "\r\n").encode("utf-16"),
        (LINES + "\n\r\n").encode(),
        ("\n" + LINES).encode(),
    ],
)
def test_a_file_in_any_form_gives_the_same_records(ottla, tmp_path, data):
    path = tmp_path / "lines"
    path.write_bytes(data)
    done = ottla("produce", "t", "-k", ":", "--file", str(path))
    assert done.code == 0, done.errors
    assert sorted(records(ottla)) == sorted(SENT)


def test_nothing_of_a_file_with_a_fault_is_sent(ottla, tmp_path):
    path = tmp_path / "lines"
    path.write_text("a:1\nb:2\nnothing\nc:3\n")
    done = ottla("produce", "t", "-k", ":", "--file", str(path))
    assert done.code == 1
    assert f"{path}, line 3 has no key separator ':'; nothing was sent" in done.errors
    assert records(ottla) == []


def test_a_code_page_is_refused_until_it_is_named(ottla, tmp_path):
    path = tmp_path / "lines"
    path.write_bytes("one\nÖl\n".encode("cp1252"))
    done = ottla("produce", "t", "--file", str(path))
    assert done.code == 1
    assert f"{path}, line 2 is not UTF-8; name the encoding" in done.errors
    assert records(ottla) == []
    assert ottla("produce", "t", "--file", str(path), "--encoding", "windows-1252").code == 0
    assert {value for _, value in records(ottla)} == {b"one", "Öl".encode()}
    assert ottla("produce", "t", "--encoding", "klingon").code == 2


def test_lines_of_bytes_are_sent_as_they_are(ottla, tmp_path):
    path = tmp_path / "lines"
    path.write_bytes(b"\x00\xff\x01\n\x02\xfe\n")
    assert ottla("produce", "t", "--file", str(path), "--encoding", "binary").code == 0
    assert {value for _, value in records(ottla)} == {b"\x00\xff\x01", b"\x02\xfe"}


def test_empty_lines_at_the_end_of_a_file_are_no_records(ottla, tmp_path):
    path = tmp_path / "lines"
    path.write_text("a\n\nb\n\n\n")
    done = ottla("produce", "t", "--file", str(path))
    assert done.text.startswith("3 records sent")
    assert "Skipped 2 empty lines." in done.errors


def test_a_topic_that_is_created_is_named(ottla):
    ottla.kafka.auto_create = True
    done = ottla("produce", "new", stdin=b"a\n")
    assert (done.code, done.errors) == (0, "Created topic new with the cluster's defaults.\n")
    assert ottla("produce", "new", stdin=b"a\n").errors == ""


def test_a_fixed_key_and_repeated_headers(ottla):
    ottla("produce", "t", "--key", "é", "-H", "a=1=2", "-H", "a=", stdin=b"x\ny\n")
    sent = ottla.kafka.topics["t"][partition_for_key("é".encode(), 3)].records()
    headers = (("a", b"1=2"), ("a", b""))
    assert [(r.key.decode(), r.value, r.headers) for r in sent] == [
        ("é", b"x", headers),
        ("é", b"y", headers),
    ]


@pytest.mark.parametrize(
    ("options", "stdin", "sent"),
    [
        (["--key", "a"], b"not read\n", [(b"a", None)]),
        ([], b"a\n\nb\n", [(b"a", None), (b"b", None)]),
        (["-k", ":"], b"a:\n  \nb:1\n", [(b"a", None), (b"b", b"1")]),
    ],
)
def test_tombstones(ottla, options, stdin, sent):
    assert ottla("produce", "t", "--tombstone", "-p", "0", *options, stdin=stdin).code == 0
    assert records(ottla) == sent


@pytest.mark.parametrize("data", [b"", b'{\r\n  "a": 1\n}\n', bytes(range(256)) * 600], ids=len)
def test_a_whole_file_is_one_unchanged_value(ottla, tmp_path, data):
    (path := tmp_path / "file").write_bytes(data)
    assert ottla("produce", "t", "--whole", "--key", "k", "--file", str(path)).errors == ""
    assert records(ottla) == [(b"k", data)]


def test_a_whole_file_with_a_byte_order_mark_names_its_remedy(ottla):
    data = b"\xff\xfe" + "Öl".encode("utf-16-le")
    whole = ("produce", "t", "--whole", "-p", "0")
    assert "--encoding utf-16-le" in ottla(*whole, stdin=data).errors
    assert ottla(*whole, "--encoding", "utf-16-le", stdin=data).errors == ""
    assert records(ottla) == [(None, data), (None, "Öl".encode())]


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ('{\n  "a": {\n    "b": 1\n  }\n}\n', "line 1 begins JSON that has several lines"),
        ("[\nnot JSON\n]\n", "line 1 begins JSON"),
        ('[{"a": 1}, {"a": 2}]\n', "line 1 is a JSON array, and is sent as one record; --array"),
        ("[1, 2]\n[3]\n", None),
        ('{"a": 1}\n{"a": 1,\n "b": 2}\n', "line 2 begins JSON"),
        ("a\n \t\nb\n  \n", "line 2 has only spaces"),
        ("a\n\u00a0\n", "line 2 has only spaces"),
        ('[INFO] started {\n{"a": [1]}\na,b,\n\nz\n', None),
    ],
)
def test_lines_that_look_like_a_mistake_are_sent_with_one_warning(ottla, tmp_path, text, warning):
    (path := tmp_path / "file").write_bytes(text.encode())
    for done in (
        ottla("produce", "t", "--file", str(path)),
        ottla("produce", "t", stdin=text.encode()),
    ):
        assert done.text.startswith(f"{len(text.splitlines())} record")
        assert done.errors.count("warning") == (warning is not None)
        assert (warning or "") in done.errors


@pytest.mark.parametrize(
    "arguments",
    [
        ["-H", "name"],
        ["-H", "Authorization: abc=="],
        ["--key", "a", "-k", ":"],
        ["--whole", "--tombstone"],
        ["--records", "-k", ":"],
        ["--array", "--whole"],
        ["--array", "--tombstone"],
        ["--key-field", "id", "--key", "a"],
        ["--key-field", "items[*].id"],
        ["--key-field", ""],
    ],
)
def test_options_that_contradict_each_other_send_nothing(ottla, arguments):
    assert ottla("produce", "t", *arguments, stdin=b"a:1\n").code == 2
    assert records(ottla) == []


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("a\nb\n".encode("utf-16-le"), "contains zero bytes"),
        ("a\nb\n".encode("utf-16-be"), "contains zero bytes"),
        (b"a\rb\r", "contains a CR"),
        (b"\x01\xff\n", "is not UTF-8"),
    ],
)
def test_input_that_is_not_lines_of_utf8_is_refused_with_its_cause(ottla, tmp_path, data, cause):
    (path := tmp_path / "lines").write_bytes(data)
    assert f"{path}, line 1 {cause}" in ottla("produce", "t", "--file", str(path)).errors
    assert f"error: line 1 {cause}" in ottla("produce", "t", stdin=data).errors
    assert records(ottla) == []


def test_utf16_without_a_mark_is_read_if_it_is_named(ottla):
    data = LINES.encode("utf-16-le")
    assert ottla("produce", "t", "-k", ":", "--encoding", "utf-16-le", stdin=data).code == 0
    assert sorted(records(ottla)) == sorted(SENT)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_marks_of_joined_files_are_no_part_of_a_key(ottla, tmp_path, encoding):
    (path := tmp_path / "two").write_bytes(LINES.encode(encoding) * 2)
    assert ottla("produce", "t", "-k", ":", "--file", str(path)).code == 0
    assert sorted(records(ottla)) == sorted(SENT * 2)


@pytest.mark.parametrize("is_transaction", [False, True])
@pytest.mark.parametrize("is_file", [False, True])
def test_ctrl_c_fails_a_file_and_aborts_a_transaction(
    ottla, monkeypatch, tmp_path, is_file, is_transaction
):
    def interrupted(*_):
        yield 1, b"a"
        raise KeyboardInterrupt

    (partition,) = ottla.kafka.create("half")
    monkeypatch.setattr("ottla.cli.records.record_input.RecordReader.decided", interrupted)
    (tmp_path / "lines").write_text("a\nb\n")
    options = ["--file", str(tmp_path / "lines")] * is_file
    done = ottla("produce", "half", *options, *["--transactional-id", "x"] * is_transaction)
    assert done.code == (is_file or is_transaction)
    assert partition.values()[0] == b"a"
    assert bool(partition.aborted()) == is_transaction
