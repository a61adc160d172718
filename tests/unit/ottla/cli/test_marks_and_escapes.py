"""A byte-order mark or an escape in a user's file is read as its author meant it, or refused."""

import json

import pytest

from ottla.cli.resources.offset_files import read_rows
from ottla.core.errors import ConfigError
from ottla.core.text.properties import parse_properties, read_properties_text
from ottla.tools.apply.yaml_nodes import parse_yaml

CITIES = '["Zürich"]\r\n'


@pytest.fixture(params=["file", "pipe"])
def produce(request, ottla, tmp_path):
    (partition,) = ottla.kafka.create("t", 1)

    def run(data: bytes, *options: str):
        (path := tmp_path / "input").write_bytes(data)
        source = ["--file", str(path)] if request.param == "file" else []
        done = ottla("produce", "t", *source, *options, stdin=data)
        return done, [record.value.decode() for record in partition.records()]

    return run


@pytest.mark.parametrize("mode", ["--lines", "--array", "--whole"])
@pytest.mark.parametrize(
    ("real", "named"), [("utf-8", "cp1252"), ("utf-16-le", "latin-1"), ("utf-16-be", "utf-16-le")]
)
def test_a_mark_that_contradicts_the_named_encoding_is_refused(produce, real, named, mode):
    done, sent = produce(f"\ufeff{CITIES}".encode(real), "--encoding", named, mode)
    assert (done.code, sent) == (1, [])
    assert f"use --encoding {real}; nothing was sent" in done.errors


@pytest.mark.parametrize(
    ("real", "named"), [("utf-8", "utf-8-sig"), ("utf-16-be", "utf-16"), ("utf-32-le", "utf-32")]
)
def test_a_mark_that_fits_the_named_encoding_is_removed(produce, real, named):
    done, sent = produce("\ufeffZürich\n".encode(real), "--encoding", named)
    assert (done.code, sent) == (0, ["Zürich"])


@pytest.mark.parametrize("named", ["utf-16", "utf-32"])
def test_an_encoding_without_a_byte_order_needs_a_mark(produce, named):
    done, sent = produce("Zürich\n".encode(f"{named}-le"), "--encoding", named)
    assert (done.code, sent) == (1, [])
    assert f"name the byte order, as in --encoding {named}-le" in done.errors


def test_a_joined_file_in_utf8_is_not_read_in_the_named_encoding(produce):
    data = "Genève\n".encode("cp1252") + "Zürich\n".encode("utf-8-sig")
    done, sent = produce(data, "--encoding", "cp1252")
    assert "line 2 begins with the byte-order mark of UTF-8" in done.errors
    assert sent in ([], ["Genève"])


@pytest.mark.parametrize("is_escaped", [True, False])
@pytest.mark.parametrize("value", ["📦", "\\📦", r"\ud83d\udce6", "a\x85b \u2028 c\x7f\uffff"])
def test_apply_reads_each_string_of_json_unchanged(value, is_escaped):
    text = json.dumps({"doc": value}, ensure_ascii=is_escaped, indent="\t")
    node = parse_yaml(text, "ottla.json")[0].mapping()["doc"]
    assert (node.text(), node.line) == (value, 2)


def test_apply_keeps_an_escape_that_is_plain_text_in_yaml():
    root, _ = parse_yaml(r"doc: '\ud83d\udce6'", "ottla.yaml")
    assert root.mapping()["doc"].text() == r"\ud83d\udce6"


def test_joined_properties_files_keep_all_settings(tmp_path):
    parts = [b"a=1\r\n", b"b=2\r\n", b"# Z\xfcrich\r\nc=3\r\n"]
    (path := tmp_path / "joined").write_bytes(b"".join(b"\xef\xbb\xbf" + part for part in parts))
    assert parse_properties(read_properties_text(str(path))) == {"a": "1", "b": "2", "c": "3"}


@pytest.mark.parametrize("last_line", ["a=1", "# the end"])
def test_a_properties_file_that_is_joined_inside_a_line_is_refused(tmp_path, last_line):
    (path := tmp_path / "joined").write_text(f"{last_line}\ufeffb=2\n", "utf-8")
    with pytest.raises(ConfigError, match="line 1: a joined file begins inside this line"):
        read_properties_text(str(path))


def test_joined_offset_files_name_the_same_group(tmp_path):
    (path := tmp_path / "joined").write_text("\ufeffg,t,0,5\n\ufeffg,t,1,7\n", "utf-8")
    assert [row.group_id for row in read_rows(str(path))] == ["g", "g"]
