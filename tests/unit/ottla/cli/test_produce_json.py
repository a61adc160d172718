"""`ottla produce` imports JSON arrays, and takes keys from fields."""

from __future__ import annotations

import io
import json
import tracemalloc

import pytest

from ottla.cli.records import json_array
from ottla.cli.records.json_array import InvalidArrayError, elements_of
from ottla.cli.records.line_input import Form

ELEMENTS = [
    '{"id":144126219108390099123,"price":1.10,"city":"São  Paulo 🎉"}',
    r'{"text":"a \"], \\","pair":"\ud83c\udf89","more":[true,false,null,-1.5e+400,{}]}',
    "-12.50E-3",
    "9" * 5000,
    '"x y"',
    "null",
    "[1,[]]",
]
ARRAY = "[\n  " + ",\n  ".join(ELEMENTS).replace('":', '":\n\t ') + "\n]\n"
ORDERS = json.dumps([{"id": 1}, {"id": 2}, {"id": 3}], indent=2).encode()


@pytest.fixture(params=["file", "pipe"])
def produce(request, ottla, tmp_path):
    (partition,) = ottla.kafka.create("t", 1)

    def run(data: bytes, *options: str):
        (path := tmp_path / "input").write_bytes(data)
        source = ["--file", str(path)] if run.is_file else []
        done = ottla("produce", "t", *source, *options, stdin=data)
        return done, [(record.key, record.value) for record in partition.records()]

    run.is_file = request.param == "file"
    return run


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", ""])
def test_elements_keep_their_numbers_and_text(produce, encoding, line_end):
    done, sent = produce(ARRAY.replace("\n", line_end).encode(encoding), "--array")
    assert (done.code, done.errors) == (0, "")
    assert sent == [(None, element.encode()) for element in ELEMENTS]


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_an_array_in_utf16_without_a_mark_is_refused_with_the_option(produce, encoding):
    done, sent = produce("[1]".encode(encoding), "--array")
    assert (done.code, sent) == (1, [])
    assert "line 1: the input contains zero bytes; name the encoding" in done.errors


@pytest.mark.parametrize("chunk_bytes", [1, 2, 3, 7])
def test_a_chunk_may_end_anywhere(monkeypatch, chunk_bytes):
    monkeypatch.setattr(json_array, "CHUNK_BYTES", chunk_bytes)
    elements = elements_of(io.BytesIO(ARRAY.encode()), Form("utf-8"))
    assert [element.decode() for _, element in elements] == ELEMENTS


def test_an_array_that_is_cut_anywhere_fails_and_yields_only_whole_elements():
    data = ARRAY.replace("9" * 5000, "99").rstrip().encode()
    for length in range(1, len(data)):
        elements = []
        with pytest.raises(InvalidArrayError, match="cut off"):
            elements.extend(
                text.decode() for _, text in elements_of(io.BytesIO(data[:length]), Form())
            )
        assert set(elements) <= {*ELEMENTS, "99"}


def test_an_empty_array_sends_nothing(produce):
    done, sent = produce(b" [\n]\n", "--array")
    assert (done.code, sent) == (0, [])


@pytest.mark.parametrize(
    ("data", "message", "piped"),
    [
        (b"", "the input is empty", 0),
        (b'{"id": 1}\n{"id": 2}\n', "line 1: --array needs input that begins with '['", 0),
        (b"[1, 2]\n[3]\n", "line 2: text follows the end of the array", 2),
        (b"[1,\n23", "line 2: the array is cut off at element 2", 1),
        (b"[1,\n2,\n]", "line 3: JSON allows no comma", 2),
        (b"[{}\n{}]", "line 2: ',' or ']' must follow element 1", 1),
        (b"[1,\n{'a': 1}]", "line 2: element 2 is not JSON", 1),
        (b"[007]", "element 1 is not a JSON number", 0),
        (b"[NaN]", "NaN is not JSON", 0),
        (b'[\n"\xd6l"]', "line 2: this is not UTF-8 text; name the encoding", 0),
    ],
)
def test_a_fault_is_named_and_stops_a_file_before_its_first_record(produce, data, message, piped):
    done, sent = produce(data, "--array")
    assert done.code == 1
    assert message in done.errors
    assert len(sent) == (0 if produce.is_file else piped)
    summaries = {0: "nothing was sent", 1: "the element before it was sent"}
    assert summaries.get(len(sent), f"the {piped} elements before it") in done.errors


def test_an_element_without_an_end_is_refused_at_the_limit(produce, monkeypatch):
    monkeypatch.setattr(json_array, "LINE_BYTES_MAX", 100_000)
    done, _ = produce(b'["' + b"x" * 300_000, "--array")
    assert "element 1 has more than 100000 bytes" in done.errors


def test_memory_does_not_grow_with_the_array():
    stream = io.BytesIO(b"[" + b",".join([b'{"text": "%s"}' % (b"x" * 10_000)] * 2_000) + b"]")
    tracemalloc.start()
    try:
        assert sum(1 for _ in elements_of(stream, Form())) == 2_000
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "data",
    [ORDERS, b"\n" + ORDERS, ORDERS[:-9], ORDERS.decode().encode("utf-16"), b"[{}\n,{}]", b"[\n]"],
)
def test_an_array_over_several_lines_is_refused_with_the_option(produce, data):
    done, sent = produce(data)
    assert (done.code, sent) == (1, [])
    assert "--array" in done.errors


def test_lines_sends_the_lines_of_an_array(produce):
    done, sent = produce(ORDERS, "--lines")
    assert (done.code, [value for _, value in sent]) == (0, ORDERS.splitlines())


def test_elements_may_be_records_in_json(produce):
    _, sent = produce(b'[\n{"key": "a",\n"value": null}]', "--array", "--records")
    assert sent == [(b"a", None)]


@pytest.mark.parametrize(
    ("field", "key"),
    [(r'"\u00d6 l"', "Ö l"), ("144126219108390099123", None), ("1.10", None), ("true", None)],
)
def test_a_key_is_the_text_of_its_field(produce, field, key):
    value = f'{{"id": 0, "user": {{"id": {field} }}}}'.encode()
    _, sent = produce(value + b"\n\n" + value, "--key-field", "user.id")
    assert sent == [((key or field).encode(), value)] * 2


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b"{}", "has no field 'id'"),
        (b"7", "has no field 'id'"),
        (b'{"id": null}', "has null in its key field 'id'"),
        (b'{"id": {"a": 1}}', "has an object in its key field 'id'"),
        (rb'{"id": "\ud83c"}', "has half a surrogate pair"),
    ],
)
def test_a_value_without_a_usable_key_stops_the_import(produce, value, message):
    done, sent = produce(b'[{"id": 1},%s]' % value, "--array", "--key-field", "id")
    assert done.code == 1
    assert f"element 2 {message}" in done.errors
    assert sent == ([] if produce.is_file else [(b"1", b'{"id":1}')])


def test_a_key_field_names_the_option_for_an_array_on_one_line(produce):
    done, sent = produce(b'[{"id": 1}]', "--key-field", "id")
    assert (done.code, sent) == (1, [])
    assert "--array" in done.errors
