"""Scans of logs with gaps, the sieve, and the parsers that read what users and producers write."""

import contextlib
import json
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ottla.core.errors import ConfigError
from ottla.record.compression import Compression
from ottla.tools.search import Filter, Scan, json_path, json_text, scan
from tests.support.client.fake_topic import FakeLog, batch, decoder, record
from tests.support.examples import examples

RECORDS = st.tuples(st.sampled_from([1, 1, 1, 7, 10**6]), st.integers(0, 20), st.integers(0, 60))
BATCHES = st.tuples(st.lists(RECORDS, min_size=1, max_size=6), st.sampled_from(Compression))
TEXT = st.text('abUu019 /\\"+,:üÜςİ中🎉\n\u202e', max_size=8)
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(-1e30, 1e30) | TEXT,
    lambda inner: st.lists(inner) | st.dictionaries(TEXT, inner),
    max_leaves=8,
)
SMALL = {"WINDOW_BYTES_MIN": 70, "WINDOW_BYTES_MAX": 300, "GROUP_BYTES": 400, "RUN_BATCHES": 3}


@settings(max_examples=examples(120))
@given(
    st.lists(st.lists(BATCHES, max_size=10), max_size=3),
    st.booleans(),
    st.integers(1, 9),
    st.sampled_from(["", "xxxxxxxxxxxxxxxxxxxx"]),
    st.sampled_from([0, 60]),
)
def test_resumed_steps_return_every_match_once_and_in_order(
    drawn, newest_first, limit, text, seconds
):
    # A step without time searches one window. A new scan guesses that one offset fills a SMALL
    # window, so it needs a step for each offset of a gap.
    gap_max = 10**6 if seconds else 50
    stored, partitions = [], []
    for index, batches in enumerate(drawn):
        offset = 0
        partitions.append([])
        for records, codec in batches:
            made = []
            for gap, at, size in records:
                offset += min(gap, gap_max)
                made.append(record(b"x" * size, partition=index, offset=offset, timestamp=at))
            stored += made
            partitions[-1].append(batch(made, codec))
    log = FakeLog(partitions)
    ranges, found = log.whole(), []
    with mock.patch.multiple(scan, PENDING_BYTES=900, **SMALL):
        while any(ranges.values()):
            one = Scan(log, ranges, Filter(decoder({}), text=text), newest_first)
            page = one.step(limit, seconds)
            assert len(page) <= limit
            assert one.searched > 0
            found += page
            ranges = {
                i: range(r.start, one.cursor[i]) if newest_first else range(one.cursor[i], r.stop)
                for i, r in ranges.items()
            }
    for index in ranges:
        wanted = [one for one in stored if one.partition == index and text.encode() in one.value]
        assert [one for one in found if one.partition == index] == wanted[
            :: -1 if newest_first else 1
        ]


@settings(max_examples=examples(200))
@given(JSON, st.booleans(), st.booleans(), st.data())
def test_every_part_of_shown_json_is_found(value, ascii_only, is_indented, data):
    stored = json.dumps([value], ensure_ascii=ascii_only, separators=(",", ":")).encode()
    shown = decoder({}).value(record(stored))
    text = shown.indented(10**6)[0] if is_indented else shown.text
    assert json.loads(text) == [value]
    start = data.draw(st.integers(0, len(text) - 1))
    part = text[start : data.draw(st.integers(start + 1, len(text)))]
    equals = json.dumps(value, ensure_ascii=data.draw(st.booleans()))
    for conditions in ({"text": part}, {"path": "[0]", "equals": equals}):
        wanted = Filter(decoder({}), **conditions)
        assert wanted.matches(record(stored)) or part.isspace()
        assert wanted.sieve.passes(stored)


@given(JSON, st.sampled_from([None, 1]))
def test_indenting_equals_that_of_the_standard_library(value, spacing):
    text = json.dumps(value, ensure_ascii=False, indent=spacing)
    assert json_text.is_json(text.encode())
    expected = json.dumps(value, ensure_ascii=False, indent=2)
    assert "".join(json_text.formatted(text, indent=True)) == expected


@pytest.mark.parametrize(
    ("path", "selected"),
    [
        ("$.a[0].b", [1]),
        ("a[-1].b", [True]),
        ("a[*].b", [1, True]),
        ('$["x.y"]', [None]),
        ("$price", [3]),
        ("a.b", []),
        ("a[2]", []),
    ],
)
def test_a_path_selects(path, selected):
    value = json_text.parse(b'\xef\xbb\xbf{"a": [{"b": 1}, {"b": true}], "x.y": null, "$price": 3}')
    assert repr([*json_path.select(value, json_path.parse_path(path))]) == repr(selected)


@settings(max_examples=examples(100))
@given(st.text("0123456789-+:,.e $[]*\"'\\ux٣\0\udcff", max_size=20), st.binary(max_size=12))
def test_any_condition_works_on_any_bytes_or_is_refused(text, data):
    for name in ("key", "text", "path", "equals"):
        with contextlib.suppress(ConfigError):
            wanted = Filter(decoder({0: "string"}), **{name: text})
            if wanted.matches(one := record(data, data)) and wanted.sieve:
                assert wanted.sieve.passes(batch([one]))


TERMS = st.builds(
    "{} {} {}".format,
    st.sampled_from(["a", "b", "a[*]", "$", "key()", "header(h)"]),
    st.sampled_from(["=", "!=", "<", ">=", "contains"]),
    st.sampled_from(["0", "1", "1.0", '"ü"', "'a'"]),
) | st.sampled_from(["a", "key()", "key() = null", "contains Ü", "b = null"])
FILTERS = st.recursive(
    TERMS,
    lambda inner: (
        inner.map("not {}".format)
        | st.builds("({} {} {})".format, inner, st.sampled_from(["and", "or"]), inner)
    ),
    max_leaves=4,
)
FIELDS = st.dictionaries(st.sampled_from("ab"), st.sampled_from([0, 1, "ü", "a", [1, "a"]]) | JSON)


@settings(max_examples=examples(200))
@given(FILTERS, FIELDS, st.sampled_from([None, b"1", b"a", b"\0\0\0\1", "ü".encode()]))
def test_a_scan_finds_a_record_by_a_filter_or_by_its_negation(text, value, key):
    one = record(json.dumps(value).encode(), key, [("h", key)])
    log = FakeLog([[batch([one])]])
    filters = [Filter(decoder({}), expressions=[each]) for each in (text, f"not {text}")]
    assert sorted(len(Scan(log, log.whole(), each).step(1)) for each in filters) == [0, 1]


@given(JSON, st.lists(st.sampled_from([None, 0, -1, "", "a"]), max_size=3).map(tuple))
def test_a_path_locates_in_the_text_what_it_selects_in_the_value(value, steps):
    text = json.dumps(value, indent=1)
    located = [json.loads(text[one.start : one.stop]) for one in json_path.locate(text, steps)]
    assert located == [*json_path.select(value, steps)]
