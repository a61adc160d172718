"""Records are decoded and found in every format, however they name their schema."""

import itertools
import json
from unittest import mock

import pytest

from ottla.schemas import formats, wire
from ottla.schemas.state import Content, Reference
from ottla.tools.search import Decoder, Filter, Scan, Schemas
from tests.support.client.fake_registry import Registry, guid
from tests.support.client.fake_topic import FakeLog, batch, everything, record

FIELDS = [{"name": "amount", "type": "long"}, {"name": "note", "type": "bytes"}]
AVRO = Content("AVRO", json.dumps({"type": "record", "name": "Fee", "fields": FIELDS}))
MONEY = Content("PROTOBUF", 'syntax = "proto3"; message Money { int32 amount = 1; }')
PROTOBUF = Content(
    "PROTOBUF",
    'syntax = "proto3"; import "a/money.proto"; message First {} '
    "message Second { message Fee { Money money = 1; bytes note = 2; } }",
    (Reference("a/money.proto", "s2", 1),),
)
CONTENTS = {1: AVRO, 2: MONEY, 3: PROTOBUF, 4: Content("JSON", "{}")}
CASES = {
    # id, the message indexes, the rest of the payload, what is shown, a text that is not stored
    "Avro": (1, b"", b"\x54\x04hi", {"amount": 42, "note": "6869"}, "amount"),
    "Protobuf": (
        3,
        b"\4\2\0",
        b"\x0a\2\x08\x2a\x12\2hi",
        {"@type": "Second.Fee", "money": {"amount": 42}, "note": "aGk="},
        "aGk=",
    ),
    "JSON": (4, b"", b'"\\u0068i"', "hi", "hi"),
}


@pytest.mark.parametrize("field", ["key", "value"])
@pytest.mark.parametrize("is_in_header", [False, True])
@pytest.mark.parametrize("name", [int, guid])
@pytest.mark.parametrize("kind", CASES)
def test_a_record_is_shown_and_found(kind, name, is_in_header, field):
    number, indexes, data, expected, text = CASES[kind]
    prefix = wire.frame(name(number), indexes)
    if is_in_header:
        wanted = record(**{field: data}, headers=[(f"__{field}_schema_id", prefix)])
    else:
        wanted = record(**{field: prefix + data})
    decoder = Decoder("t", source=Registry(CONTENTS))
    shown = getattr(decoder, field)(wanted)
    assert (shown.kind, json.loads(shown.text), shown.version.id) == (kind, expected, number)
    log = FakeLog([[batch([wanted, record(b"other", offset=1)])]])
    assert everything(Scan(log, log.whole(), Filter(decoder, text=text))) == [wanted]


def test_the_full_name_of_a_branch_is_found():
    cards = [{"type": "record", "name": "Card", "namespace": x, "fields": []} for x in ("x", "old")]
    registry = Registry({1: Content("AVRO", json.dumps(cards))})
    wanted, one = (
        Filter(Decoder("t", source=registry), text="old.Card"),
        record(wire.frame(1, b"\2")),
    )
    assert wanted.matches(one)
    wanted.refresh()
    assert wanted.sieve.passes(batch([one]))


@pytest.mark.parametrize(
    ("path", "is_found"), [("amount", True), ("Cash.amount", True), ("x", False)]
)
def test_a_path_matches_with_and_without_the_name_of_a_branch(path, is_found):
    kinds = [{"type": "record", "name": name, "fields": FIELDS} for name in ("Card", "Cash")]
    decoder = Decoder("t", source=Registry({1: Content("AVRO", json.dumps(kinds))}))
    cash = record(wire.frame(1, b"\2\x54\0"))
    assert json.loads(decoder.value(cash).source) == {"Cash": {"amount": 42, "note": ""}}
    assert Filter(decoder, path=path, equals="42").matches(cash) is is_found


def test_a_schema_that_is_registered_later_is_found_by_a_reader_that_follows():
    registry = Registry({})
    wanted = Filter(Decoder("t", source=registry), text="amount")
    one = record(wire.frame(1, b"\x54\0"))
    assert not wanted.sieve.passes(batch([one]))
    registry.register(1, AVRO)
    assert wanted.matches(one)
    wanted.refresh()
    assert wanted.sieve.passes(batch([one]))


def test_unknown_ids_cause_few_requests():
    decoder = Decoder("t", source=(registry := Registry(CONTENTS)))
    with mock.patch("time.monotonic", return_value=100.0):
        notes = [decoder.value(record(wire.frame(n, b"x"))).note for n in range(10, 1_000)]
    assert "no schema with id 999" in notes[-1]
    assert registry.refreshes <= 12


def test_a_new_log_replaces_the_schemas():
    schemas = Schemas()
    Registry(CONTENTS).refresh(schemas)
    stale = schemas.place
    schemas.add(stale, b"new", Registry({1: MONEY}).log, 1)
    schemas.add(stale, b"log", Registry(CONTENTS).log, 4)  # a slower thread
    assert [one.content for one in schemas.all_versions()] == [MONEY]


def test_the_topic_is_read_to_its_end_however_long_that_takes():
    rows = [record(value, key=key, offset=n) for n, key, value in Registry(CONTENTS).log]
    log = mock.Mock(ranges=lambda _: {0: range(len(rows))}, read=lambda *_: rows)
    schemas = Schemas()
    with mock.patch("time.monotonic", side_effect=itertools.count(step=60)):
        assert schemas._read(log, b"log")
    assert len(schemas.all_versions()) == len(CONTENTS)


def test_every_new_schema_is_looked_up_at_once():
    decoder = Decoder("t", source=(registry := Registry({})))
    with mock.patch("time.monotonic", return_value=100.0):
        for number in range(1, 30):
            registry.register(number, AVRO)
            assert decoder.value(record(wire.frame(number, b"\x54\0"))).kind == "Avro"


def test_a_schema_is_not_called_missing_while_the_registry_loads():
    decoder = Decoder("t", source=mock.Mock(refresh=lambda _: False))
    for wanted in ("auto", "avro"):
        assert "loaded so far" in decoder.value(record(wire.frame(1, b"x")), wanted).note


def test_a_compiler_that_did_not_finish_is_tried_again():
    decoder, one = Decoder("t", source=Registry(CONTENTS)), record(wire.frame(1, b"\x54\0"))
    with mock.patch("time.monotonic", return_value=100.0):
        with mock.patch.object(formats, "parse", side_effect=formats.Undecided("too slow")):
            assert "too slow" in decoder.value(one).note
        assert decoder.value(one).kind == "Avro"


def test_a_replaced_reference_is_used_for_decoding():
    registry = Registry({2: Content("AVRO", '["Fee"]', (Reference("Fee", "s1", 1),))})
    decoder = Decoder("t", source=registry)
    for name in ("amount", "cents"):
        registry.register(1, Content("AVRO", AVRO.text.replace("amount", name)))
        decoder.refresh()
        assert json.loads(decoder.value(record(wire.frame(2, b"\0\x54\0"))).text)[name] == 42
