"""The lines in which the console's form shows a record's headers."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from broker.http.site.problems import Problem
from broker.web.console.header_lines import NEW_HEADERS_MAX, HeaderLines
from ottla.tools.search import Decoder

TEXTS = st.text() | st.text("a:= '\"\\\r\n\xa0", max_size=6)
VALUES = st.none() | st.binary() | TEXTS.map(str.encode)
NUMBER_HEADER = "kafka_deliveryAttempt"


def lines_of(headers):
    lines, decoder = HeaderLines(), Decoder("orders")
    for name, value in headers:
        lines.add(name, value, decoder.header(name, value))
    return lines


@given(st.lists(st.tuples(TEXTS, VALUES), max_size=6))
@example([("a", b"x" * 2_000 + b"1"), ("a", b"x" * 2_000 + b"2"), ("a", None), ("a", b"")])
@example([("a", None), ("b", b"null [original value 1]"), (NUMBER_HEADER, b"\0\0\0\2")])
@example([("a", b"b: c"), ("a: b", b"c"), ("'a: b'", b"c"), ("", b""), ("a:", b""), ("a\n", b"")])
def test_each_unedited_line_has_the_bytes_of_its_own_header(headers):
    lines = lines_of(headers)
    assert lines.parse(lines.text) == headers
    assert [lines.parse(line) for line in lines.text.splitlines()] == [[one] for one in headers]


@given(VALUES)
@example(b"x" * 153)
@example(b"x" * 1_001)
@example(b"\0\0\0\2")
def test_a_renamed_header_keeps_its_value(value):
    lines = lines_of([(NUMBER_HEADER, value)])
    assert lines.parse(lines.text.replace(NUMBER_HEADER, "new", 1)) == [("new", value)]


def test_an_edited_value_keeps_a_name_that_a_line_cannot_carry():
    lines = lines_of([(" a\n", b"1")])
    assert lines.parse(lines.text.replace("1", "2")) == [(" a\n", b"2")]


@pytest.mark.parametrize("value", [b"1" * 1_001, b"\0\1", b"1\n", b"\xff1"])
def test_a_placeholder_can_be_replaced_but_not_edited(value):
    lines = lines_of([("a", b""), ("b", value)])
    with pytest.raises(Problem, match="not the exact value"):
        lines.parse(lines.text.replace("1", "7", 1))
    assert lines.parse("b: 7") == [("b", b"7")]


def test_only_added_headers_are_limited():
    headers = [("a", b"1")] * (NEW_HEADERS_MAX + 1)
    lines = lines_of(headers)
    assert lines.parse(lines.text) == headers
    with pytest.raises(Problem, match="up to 100 headers"):
        HeaderLines().parse(lines.text)
