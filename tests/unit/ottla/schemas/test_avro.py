import io
import json
import math
import random
import struct
import uuid
from datetime import UTC, date, datetime
from decimal import Decimal

import avro.schema
import fastavro
import pytest
from avro.compatibility import ReaderWriterCompatibilityChecker, SchemaCompatibilityType

from ottla.schemas import avro_encoding, wire
from ottla.schemas.formats import InvalidSchema, InvalidValue, parse


def schema(node, **references):
    return parse("AVRO", json.dumps(node), {k: json.dumps(v) for k, v in references.items()})


def record(*fields, name="Order", **more):
    return {"type": "record", "name": name, "fields": list(fields), **more}


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def enum(*symbols, **more):
    return {"type": "enum", "name": "State", "symbols": list(symbols), **more}


def test_the_text_has_one_spelling():
    text = """\ufeff/* licence */ {"fields": [{"z": 1, "a": 2, "type": {"type": "string"}, // note\r
      "doc": "see http://x/*", "name": "größe"}, {"name": "next", "type": ["null", "shop.Order"]}],
      "name": "shop.Order", "type": "record"}"""
    parsed = parse("AVRO", text)
    parsed.check()
    assert parsed.text() == (
        '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"größe","type":'
        '"string","doc":"see http://x/*","z":1,"a":2},{"name":"next","type":["null","Order"]}]}'
    )
    assert '"a":2,"z":1' in parsed.text(normalize=True)
    assert parse("AVRO", parsed.text()).text() == parsed.text()


def test_references_are_used_but_not_copied():
    money = record(field("cents", "long"), name="pay.Money")
    line = record(field("price", "pay.Money"), name="Line")
    order = schema(record(field("a", "Line"), field("b", "pay.Money")), money=money, line=line)
    order.check()
    assert "cents" not in order.text()
    value = {"a": {"price": {"cents": 1}}, "b": {"cents": 2}}
    assert json.loads(order.decode(order.encode(value))) == value


@pytest.mark.parametrize(
    ("node", "words"),
    [
        (record(field("a", "string", default=None)), "Order.a: expected string, not null"),
        (record(field("a", ["int", "null"], default="null")), "invalid default"),
        (record(field("a", ["string", "null"], default={"string": "x"})), "invalid default"),
        (record(field("a", "Order", default={})), "nested too deeply"),
        (record(field("a", "int"), field("a", "long")), '"a" more than once'),
        (record(field("a-b", "int")), "not a valid name"),
        (record(field("a", "int", order="up")), "order"),
        (record(field("a", "Money")), 'Order.a: there is no type "Money"'),
        (record(field("a", enum("A")), field("b", enum("A"))), "more than once"),
        (record({"name": "a"}), 'Order.a: "type" is missing'),
        (record(name="int"), "reserved"),
        (enum("A", "A"), "Duplicate"),
        (enum("A", default="B"), "default"),
        ({"type": "fixed", "name": "F", "size": -1}, "size"),
        (["int", "int"], "more than once"),
        (["int", ["long"]], "contains a union"),
        (7, "expected an object"),
    ],
)
def test_a_new_schema_that_breaks_the_specification_is_refused(node, words):
    with pytest.raises(InvalidSchema, match=words):
        schema(node).check()


def test_a_stored_schema_with_a_wrong_default_still_works():
    stored = schema(record(field("a", "string", default=None)))
    assert stored.decode(b"\2x") == '{"a": "x"}'
    assert not stored.incompatibilities(stored)
    schema(record(field("a", ["string", "null"], default=None))).check()


def test_limits_hold():
    chain = [record(name="T0")] + [
        record(field("a", f"T{n}"), field("b", f"T{n}"), name=f"T{n + 1}") for n in range(300)
    ]
    for text, words in [
        ("[" * 100_000, "nested"),
        ('{"type":"array","items":' * 201 + '"int"' + "}" * 201, "nested"),
        (json.dumps(chain), "nested"),
        ('"int"' + " " * 1_000_000, "characters"),
        ('"\\ud800"', "surrogate"),
        ("/*" * 10_000 + '"', "not JSON"),
    ]:
        with pytest.raises(InvalidSchema, match=words):
            parse("AVRO", text)
    doubling = schema(chain[:80])
    assert not doubling.incompatibilities(schema(chain[:80]))
    with pytest.raises(InvalidValue, match="too many"):
        doubling.validate(b"\x9e\x01")


def test_a_refusal_names_the_field_and_the_remedy_in_both_directions():
    old = schema(record(field("to", record(name="Address"))))
    new = schema(record(field("to", record(field("zip", "string"), name="Address"))))
    [found] = new.incompatibilities(old)
    assert found.describe("version 3").startswith(
        "Order.to.zip: the field has no default in the new schema, and version 3 lacks it; give"
    )
    assert "in version 3, and the new schema lacks it; keep the field" in found.describe(
        "version 3", forward=True
    )
    assert new.incompatibilities(parse("JSON", "{}"))[0].field == "schemaType"


@pytest.mark.parametrize("namespace", ["", "shop"])
def test_the_suggested_alias_is_accepted(namespace):
    old = schema(record(namespace=namespace))
    [found] = schema(record(name="new.Sale")).incompatibilities(old)
    alias = found.remedy.split('"')[3]
    assert not schema(record(name="new.Sale", aliases=[alias])).incompatibilities(old)


def random_type(rng, name, depth=0):
    simple = ["null", "int", "long", "float", "double", "string", "bytes"]
    match rng.randrange(7 if depth < 2 else 4):
        case 0:
            return rng.choice(simple)
        case 1:
            return rng.sample(simple, rng.randint(1, 5))
        case 2:
            return enum(
                *"ABC"[: rng.randint(1, 3)], name=name, **rng.choice([{}, {"default": "A"}])
            )
        case 3:
            return {"type": "fixed", "name": name, "size": rng.randint(1, 2)}
        case 4:
            return {"type": "array", "items": random_type(rng, name, depth + 1)}
    fields = [
        field(one, random_type(rng, name + one, depth + 1), **rng.choice([{}, {"default": 0}]))
        for one in rng.sample("ab", rng.randint(0, 2))
    ]
    return rng.choice([lambda one: one, lambda one: ["null", one]])(record(*fields, name=name))


def test_lenient_verdicts_are_those_of_apache_avro():
    rng = random.Random(1)
    nodes = [json.dumps(random_type(rng, "T")) for _ in range(40)]
    both = [(parse("AVRO", one), avro.schema.parse(one)) for one in nodes]
    for reader, their_reader in both:
        for writer, their_writer in both:
            theirs = ReaderWriterCompatibilityChecker().get_compatibility(
                their_reader, their_writer
            )
            expected = theirs.compatibility is SchemaCompatibilityType.compatible
            found = reader.version_incompatibilities(writer, writer, forward=False, lenient=True)
            assert (not found) == expected, (
                reader.text(),
                writer.text(),
            )


EVERYTHING = record(
    field("at", {"type": "long", "logicalType": "timestamp-micros"}),
    field("day", {"type": "int", "logicalType": "date"}),
    field("price", {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}),
    field("id", {"type": "string", "logicalType": "uuid"}),
    field("raw", "bytes", default="\xff"),
    field("state", enum("NEW", "PAID")),
    field("counts", {"type": "map", "values": {"type": "array", "items": ["int", "long"]}}),
    field("next", ["null", "Order", "double"], default=None),
)
VALUE = {
    "at": datetime(1969, 1, 2, 3, 4, 5, 6, UTC),
    "day": date(2026, 2, 28),
    "price": Decimal("-40.50"),
    "id": str(uuid.UUID(int=7)),
    "state": "PAID",
    "counts": {"ü": [-1, 2**40]},
}


def test_what_is_shown_encodes_to_the_bytes_of_fastavro():
    out = io.BytesIO()
    inner = VALUE | {"raw": b"\xff", "next": 0.1}
    fastavro.schemaless_writer(out, EVERYTHING, VALUE | {"raw": b"\xff", "next": inner})
    parsed = schema(EVERYTHING)
    parsed.validate(out.getvalue())
    shown = json.loads(parsed.decode(out.getvalue()))
    assert parsed.encode(shown) == out.getvalue()
    del shown["raw"]
    assert parsed.encode(shown | {"next": {"Order": shown["next"]}}) == out.getvalue()


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"price": "1.234"}, "Order.price: expected bytes \\(decimal\\)"),
        ({"price": 12.505}, "at most 2 digits after the point and 6 in all, not 12.505"),
        ({"id": "nope"}, r"Order.id: expected string \(uuid\) such as"),
        ({"price": "1e999999999"}, "Order.price"),
        ({"day": True}, "Order.day"),
        ({"day": 2**31}, "Order.day"),
        ({"state": "paid"}, "NEW, PAID"),
        ({"counts": {"a": [1.5]}}, r"Order.counts\[a\]\[0\]"),
        ({"next": {"at": 1}}, 'Order.next: the field "day" is missing'),
        ({"nxet": None}, 'no field "nxet"'),
    ],
)
def test_a_value_that_does_not_fit_is_refused_with_its_path(change, words):
    with pytest.raises(InvalidValue, match=words):
        schema(EVERYTHING).encode(json.loads(json.dumps(VALUE, default=str)) | change)


def test_the_refusal_of_a_nullable_value_names_its_logical_type():
    price = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    with pytest.raises(InvalidValue, match="at most 2 digits after the point"):
        schema(["null", price]).encode(12.505)


CARD, CASH = (record(field("ref", "string"), name=f"shop.{one}") for one in ("Card", "Cash"))
COUNTS = {"type": "map", "values": "long"}


@pytest.mark.parametrize(
    ("branches", "data", "shown"),
    [
        ([CARD, CASH], b"\0\2r", '{"ref": "r"}'),
        ([CARD, CASH], b"\2\2r", '{"Cash": {"ref": "r"}}'),
        ([CARD, CARD | {"name": "old.Card"}], b"\2\2r", '{"old.Card": {"ref": "r"}}'),
        ([CARD, CARD | {"name": "Card"}], b"\2\2r", '{"Card": {"ref": "r"}}'),
        ([record(field("id", "int")), CASH], b"\2\2r", '{"ref": "r"}'),
        (["null", "string", "long", "double"], b"\6" + bytes(6) + b"\xf0?", "1.0"),
        (["double", "long"], b"\2\2", "1"),
        (["int", "long"], b"\2\2", '{"long": 1}'),
        (["string", "bytes"], b"\2\2a", '{"bytes": "61"}'),
        ([COUNTS, "int", "long"], b"\4\2", '{"long": 1}'),
        ([COUNTS, "int", "long"], b"\0\2\x08long\2\0", '{"map": {"long": 1}}'),
        ([COUNTS, "long"], b"\0\2\x08long\2\0", '{"long": 1}'),
    ],
)
def test_a_branch_is_named_only_if_its_value_would_choose_another(branches, data, shown):
    assert schema(branches).decode(data) == shown
    assert schema(branches).encode(json.loads(shown)) == data


def random_union(rng, name, depth=0):
    """A union of similar branches, and a function that returns the bytes of a random value."""

    def sized(*texts):
        text = rng.choice(texts)
        return bytes([2 * len(text)]) + text

    def real(code):
        return struct.pack(code, rng.choice([1.0, 0.1, -0.0, 1e30, math.inf]))

    day = {"type": "int", "logicalType": "date"}
    price = {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 0}
    branches = [
        ("null", lambda: b""),
        ("boolean", lambda: b"\1"),
        (rng.choice(["int", day]), lambda: b"\2"),
        ("long", lambda: rng.choice([b"\2", b"\x80" * 6 + b"\2"])),
        ("float", lambda: real("<f")),
        ("double", lambda: real("<d")),
        ("string", lambda: sized(b"ab", b"12", b"x", b"Infinity", b"1970-01-02")),
        (rng.choice(["bytes", price]), lambda: sized(b"\xab", b"\x0c")),
        (enum("ab", "Infinity", name=f"{name}E"), lambda: rng.choice([b"\0", b"\2"])),
        ({"type": "fixed", "name": f"{name}F", "size": 1}, lambda: rng.choice([b"\xab", b"\x12"])),
    ]
    if depth < 2:
        (a, of_a), (b, of_b), (c, of_c) = (random_union(rng, name + x, depth + 1) for x in "abc")
        keys = b"a", b"long", b"map", f"{name}R".encode()
        branches = [
            *rng.sample(branches, 3),
            ({"type": "map", "values": a}, lambda: b"\2" + sized(*keys) + of_a() + b"\0"),
            (record(field("a", b), name=f"{name}R", namespace=""), of_b),
            (record(field(rng.choice(["a", "long"]), c), name=f"x.{name}R"), of_c),
        ]
    branches = rng.sample(branches, rng.randint(1, 6))

    def value():
        index = rng.randrange(len(branches))
        return bytes([2 * index]) + branches[index][1]()

    return [node for node, _ in branches], value


def test_every_branch_of_a_union_is_encoded_as_it_was_decoded():
    rng = random.Random(1)
    for _ in range(100):
        node, value = random_union(rng, "T")
        parsed = schema(node)
        for data in (value() for _ in range(20)):
            assert parsed.encode(json.loads(parsed.decode(data))) == data, (node, data)


def test_branches_are_named_when_trying_the_others_takes_too_long(monkeypatch):
    monkeypatch.setattr(avro_encoding, "STEPS_MAX", 0)
    parsed = schema({"type": "array", "items": [record(field("id", "int")), CASH]})
    assert json.loads(parsed.decode(b"\4" + b"\2\2r" * 2 + b"\0"))[1] == {"Cash": {"ref": "r"}}


def test_a_schema_of_bytes_has_no_length_in_its_payload():
    assert schema("bytes").encode("ab" * 100) == b"\xab" * 100
    assert schema("bytes").decode(b"\2a") == '"0261"'


def test_the_id_is_found_in_the_prefix_or_in_a_header():
    guid = str(uuid.UUID(int=9))
    assert wire.unframe(wire.frame(7, b"x")) == (7, b"x")
    headers = [(wire.VALUE_HEADER, wire.frame(guid, b"\0"))]
    assert wire.unframe(b"\0data", headers) == (guid, b"\0\0data")
    assert wire.unframe(b"text", headers, is_key=True) is None


def test_the_references_have_limits_of_number_and_total_size():
    with pytest.raises(InvalidSchema, match="more than 500 references"):
        parse("AVRO", '"int"', {str(n): '"int"' for n in range(501)})
    with pytest.raises(InvalidSchema, match="more than 4,000,000 characters"):
        parse("AVRO", '"int"', {str(n): '"int"'.ljust(900_000) for n in range(5)})
