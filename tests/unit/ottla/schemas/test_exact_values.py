"""`produce --encode` stores the value that the user wrote, or refuses it."""

import json
import re
from functools import cache

import pytest

from ottla.schemas.encoder import Encoder
from ottla.schemas.formats import InvalidValue, parse


def logical(name, kind="long", **more):
    return {"type": kind, "logicalType": name, **more}


DECIMAL = logical("decimal", "bytes", precision=38, scale=18)
BIG_DECIMAL = logical("big-decimal", "bytes")
MILLIS, NANOS = logical("timestamp-millis"), logical("timestamp-nanos")
DATE = logical("date", "int")


def having(name, kind):
    return {"type": "record", "name": name, "fields": [{"name": "x", "type": kind}]}


def stored(schema, text):
    return json.loads(schema.decode(Encoder("s", 1, 1, schema).encode(text.encode())[5:]))


@pytest.mark.parametrize(
    ("node", "text", "expected"),
    [
        (DECIMAL, "1.234567890123456789", "1.234567890123456789"),
        (["null", "double", DECIMAL], "1.234567890123456789", "1.234567890123456789"),
        (["null", "bytes", "double"], "123.456789", 123.456789),
        (BIG_DECIMAL, "12.50", "12.50"),
        (BIG_DECIMAL, '"1234"', "1234"),
        (NANOS, '"2026-03-04T10:20:30.123456789Z"', 1772619630123456789),
        (NANOS, '"1970-01-01T00:59:59.999999999+01:00"', -1),
        (MILLIS, '"20260304T102030,120000Z"', "2026-03-04 10:20:30.120000+00:00"),
        (MILLIS, '"2026-03-04"', "2026-03-04 00:00:00+00:00"),
        ("long", "9007199254740993.0", 9007199254740993),
        ("double", "0.10000000000000001", 0.1),
        ("float", "0.10000000149011612", 0.1),
        ("float", "3.4028235e38", 3.4028235e38),
    ],
)
def test_avro_keeps_every_digit(node, text, expected):
    assert stored(parse("AVRO", json.dumps(node)), text) == expected


@pytest.mark.parametrize(
    ("node", "text", "words"),
    [
        (DECIMAL, "1.0000000000000000001", "at most 18 digits"),
        (MILLIS, '"1767011012345"', "without quotes"),
        (MILLIS, '"2026-03-04T10:20.5"', "ISO 8601"),
        (MILLIS, '"2026-03-04+02:00"', "ISO 8601"),
        (["null", MILLIS], '"2026-03-04T10:20:30.1234Z"', "3 digits after the point"),
        (logical("local-timestamp-micros"), '"2026-03-04T10:20:30+02:00"', "no time zone"),
        (logical("time-millis", "int"), '"102030"', "without quotes"),
        (logical("time-micros"), '"24:00:00"', "ISO 8601"),
        ("long", "1.00000000000000000001", "expected long"),
        ("long", "1e99999999999999999999", "not a valid number"),
        ("double", "9007199254740993", "to 9007199254740992"),
        ("double", "1e400", "too large"),
        ("double", "1e-999999999999", "to 0.0"),
        (["null", "float"], "987654321", "to 987654340"),
        ({"type": "map", "values": "int"}, '{"a": 1, "a": 2}', '"a" more than once'),
        (having("A", "int"), '{"x": 1998.9999999999998}', "A.x: expected int"),
        (having("A", "int"), '{"x": 2147483648}', "A.x: expected int"),
        (having("A", "int"), '{"x": NaN}', "A.x: expected int"),
        (having("A", "boolean"), '{"x": "false"}', "A.x: expected boolean"),
        (having("A", "boolean"), '{"x": null}', "A.x: expected boolean"),
        (having("A", "int"), '{"x": 1, "y": 2}', 'no field "y"'),
        (having("A", DECIMAL), '{"x": "19_99"}', "A.x: expected bytes"),
        (
            {"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"},
            '"+23e4567-e89b-12d3-a456-426614174000"',
            "such as",
        ),
    ],
)
def test_avro_refuses_what_it_would_change(node, text, words):
    with pytest.raises(InvalidValue, match=words):
        stored(parse("AVRO", json.dumps(node)), text)


@pytest.mark.parametrize(
    ("branches", "text", "index"),
    [
        ([DATE, "long"], "5", 1),
        ([DATE, "long"], '"1970-01-06"', 0),
        ([DATE, "long"], '{"int": 5}', 0),
        ([DATE, "string"], "5", 0),
        ([MILLIS, "double"], "5", 1),
        ([MILLIS, DECIMAL], "5.0", 1),
        ([NANOS, "int"], '{"long": 5}', 0),
        ([NANOS, "int"], "5000000000", 0),
        ([having("A", DATE), having("B", "long")], '{"x": 5}', 1),
        ([having("A", ["null", NANOS]), having("B", "long")], '{"x": 5}', 1),
        ([having("A", NANOS), having("B", "long")], '{"A": {"x": 5}}', 0),
        ([having("A", NANOS), having("B", "string")], '{"x": 5}', 0),
        (["double", "string"], '"NaN"', 1),
        (["double", "string"], "NaN", 0),
    ],
)
def test_a_union_keeps_numbers_as_numbers_and_text_as_text(branches, text, index):
    schema = parse("AVRO", json.dumps(branches))
    encode = Encoder("s", 1, 1, schema).encode
    payload = encode(text.encode())[5:]
    assert payload[0] // 2 == index
    assert encode(schema.decode(payload).encode())[5:] == payload


@pytest.mark.parametrize(("kind", "schema"), [("JSON", "{}"), ("AVRO", '"int"')])
@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('{"lines": [{}, {"n": "x", "n": 1}]}', '"n" more than once at $.lines[1];'),
        ('{"a": {"n": 1, "n": 2}, "a": 3}', '"a" more than once at $;'),
    ],
)
def test_a_repeated_field_is_refused_with_its_path(kind, schema, text, words):
    with pytest.raises(InvalidValue, match=re.escape(words)):
        stored(parse(kind, schema), text)


@cache
def protobuf():
    files = ("any", "duration", "struct", "timestamp", "wrappers")
    imports = "".join(f'import "google/protobuf/{one}.proto";' for one in files)
    fields = """int64 order_id = 1; float f = 2; bytes b = 3; E e = 4; map<int32, int32> m = 5;
        Row row = 6; *Any any = 7; *Duration took = 8; *Struct free = 9; *Timestamp at = 10;
        repeated *UInt64Value ids = 11; bool paid = 12; optional bool seen = 13;
        string note = 14;""".replace("*", "google.protobuf.")
    enum = "enum E { A = 0; B = 1; }"
    return parse("PROTOBUF", f'syntax = "proto3"; {imports} {enum} message Row {{ {fields} }}')


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("order_id", "9007199254740993.0", "9007199254740993"),
        ("order_id", '"9.007199254740993e15"', "9007199254740993"),
        ("ids", "[1.8446744073709551615e19]", ["18446744073709551615"]),
        ("took", '"315575999999.000000001s"', "315575999999.000000001s"),
        ("at", '"2555-02-22T02:02:03.700719321+01:00"', "2555-02-22T01:02:03.700719321Z"),
        ("free", '{"a": [0.1]}', {"a": [0.1]}),
        ("b", '"-_8"', "+/8="),
        ("paid", 'true, "seen": null, "row": null, "ids": null', True),
    ],
)
def test_protobuf_keeps_every_digit(name, text, expected):
    assert stored(protobuf(), f'{{"{name}": {text}}}')[name] == expected


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ('"order_id": 1.00000000000000000001', "Row.order_id: expected an integer"),
        ('"order_id": 1, "orderId": 2', "are one field"),
        ('"f": 987654321', "Row.f: a float would change"),
        ('"f": "1e39"', "too large"),
        ('"f": true', "not a valid number"),
        ('"b": "hello, world!"', "base64"),
        ('"b": "hi"', "Row.b: expected bytes in base64"),
        ('"b": "hello"', "Row.b: expected bytes in base64"),
        ('"paid": null', "Row.paid: the field cannot store null"),
        ('"paid": "false"', "Row.paid"),
        ('"row": {"order_id": null}', "Row.row.order_id: the field cannot store null"),
        ('"row": {"order_id": 9223372036854775808}', "Row.row.order_id: expected an integer"),
        ('"row": {"note": 1.5}', "Row.row.note: expected a string"),
        ('"row": {"ids": 1}', "Row.row.ids: expected an array"),
        ('"row": {"m": [1]}', "Row.row.m: expected an object"),
        ('"order_id": "19_99"', "Row.order_id: expected an integer"),
        ('"f": "NaN12"', "Row.f"),
        ('"at": "2026-03-04T10:20:30+29:00"', "Row.at: expected a Timestamp"),
        ('"e": 1.5', "Row.e"),
        ('"e": true', "Row.e"),
        ('"m": {"1": 1, "01": 2}', "the same number"),
        ('"row": ""', "expected an object"),
        ('"took": "0.0000000001s"', "expected a Duration"),
        ('"free": {"id": 9007199254740993}', "Row.free.id: a double would change"),
        ('"any": {"@type": "t/Row", "f": 16777217}', "Row.any.f"),
        ('"any": {"@type": "t/Other", "value": "", "id": 1}', "no other field"),
    ],
)
def test_protobuf_refuses_what_it_would_change(fields, words):
    with pytest.raises(InvalidValue, match=re.escape(words)):
        stored(protobuf(), f"{{{fields}}}")


@pytest.mark.parametrize(
    ("node", "good", "bad"),
    [
        ({"type": "integer"}, "1e400", "1.00000000000000000001"),
        ({"maximum": 0.1}, "0.10", "0.10000000000000000001"),
        ({"uniqueItems": True}, "[0.1, 0.10000000000000000001]", "[0, -0.0]"),
        ({"maxLength": 2}, r'"\ud83d\ude00\uD83D"', r'"\\ud83d"'),
    ],
)
def test_json_schema_judges_the_text_as_it_is(node, good, bad):
    encoder = Encoder("s", 1, 1, parse("JSON", json.dumps(node)))
    assert encoder.encode(good.encode())[5:] == good.encode()
    with pytest.raises(InvalidValue, match="does not fit"):
        encoder.encode(bad.encode())
