"""The line of a record shows why the record matches, and the chosen fields."""

import json

import pytest

from broker.web.console.columns import parse_columns, suggest_columns
from broker.web.console.rows import RecordRowBuilder
from ottla.tools.search import Filter
from tests.support.client.fake_topic import decoder, record

LONG = "İx" * 2_000
ORDER = {"first": 7, "pad": LONG, "id": 7, "note": f'{LONG} für "Zoë" {LONG}', "n": [1, 50]}


def row_of(one, text="", columns="", schemas=None):
    wanted = Filter(decoder(schemas or {}), expressions=[text])
    assert wanted.matches(one)
    return RecordRowBuilder(wanted, parse_columns(columns).values()).row(one)


def drawn(text):
    return "".join(f"«{piece}»" if is_match else piece for piece, is_match in text.pieces)


@pytest.mark.parametrize(
    ("text", "start"),
    [
        ("first = 7", '{"first": «7», "pad"'),
        ("id = 7", '…"id": «7», "note"'),
        ("n[*] > 9 and id = 7", '…"id": «7»…«50»]}'),
        ("not id = 8", '{"first": 7, "pad"'),
        ("contains FÜR", '…"note": "…İxİxİxİxİx «für» \\"Zoë'),
        ("note contains '\"zoë' and n", '…"note": "…İxİxİx für «\\"Zoë»\\" İxİxİxİx…", "n": «[1,'),
        ("contains '\"id\":7'", '…«"id": 7», "note"'),
    ],
)
def test_a_line_begins_at_the_match(text, start):
    line = drawn(row_of(record(json.dumps(ORDER).encode()), text).value_line)
    assert line.startswith(start)
    assert len(line) < 220


def test_a_match_is_shown_in_a_key_a_late_header_and_a_binary_value():
    headers = [*[("other", b"x")] * 30, ("trace", b"the one")]
    row = row_of(record(bytes(99) + b"one", b"k" * 40 + b"one", headers), "contains one")
    assert drawn(row.key_line) == "…kk«one»"
    assert drawn(row.value_line).endswith("«6f 6e 65»")
    assert [[*map(drawn, one)] for one in row.matching_headers] == [["trace", "the «one»"]]


def test_offered_columns_show_values_as_they_are_written():
    one = record(b'{"a,b.c": 23958446825181076828.10, "to": {"x": null}, "l": ["p", "q"]}')
    paths = suggest_columns([row_of(one).value.shown])
    row = row_of(one, "l[*] = q", ", ".join([*paths, "absent"]))
    cells = [[*map(drawn, cell)] for cell in row.cells]
    assert cells == [["23958446825181076828.10"], ["null"], ["p", "«q»"], []]
    assert not row.has_other_match
    assert row_of(one, "l[*] = q", "to").has_other_match


def test_a_column_and_a_mark_may_leave_out_the_branch_of_a_union():
    fields = [{"name": "n", "type": "int"}]
    union = [{"type": "record", "name": name, "fields": fields} for name in ("Card", "Cash")]
    row = row_of(record(b"\0\0\0\0\1\2\x54"), "n = 42", "n, Cash.n", {1: union})
    assert [drawn(cell[0]) for cell in row.cells] == ["«42»", "42"]
