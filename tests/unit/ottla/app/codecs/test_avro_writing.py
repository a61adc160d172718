"""A send in Avro stores the value that it was given, or raises an error with the field's path."""

import enum
import io
import json
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Annotated, Any, Literal, NotRequired, TypedDict
from uuid import UUID

import fastavro
import msgspec
import pydantic as p
import pytest

from ottla.app.codecs import Avro, EncodeError, UndecodableError, codec_for
from ottla.app.codecs.deferred import encode_deferred
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled

NOW = datetime(2026, 1, 2, 3, 4, 5, 6000, UTC)
DAY = NOW.date()
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}
MILLIS = {"type": "long", "logicalType": "timestamp-millis"}
DATE = {"type": "int", "logicalType": "date"}


class Kind(enum.Enum):
    CARD = "card"


@dataclass
class Placed:
    id: int


@dataclass
class Cancelled:
    id: int


@dataclass
class PlacedLate(Placed):
    days: int


class Paid(p.BaseModel):
    id: int


class Refunded(p.BaseModel):
    id: int


class PaidLate(Paid):
    days: int


class Partial(TypedDict):
    id: int
    note: NotRequired[str | None]


def event(kind):
    return make_dataclass("Event", [("field", kind)])


def model(kind, default=...):
    return p.create_model("Event", field=(kind, default))


def record(name, **fields):
    listed = [{"name": name, "type": kind} for name, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def write(value, kind=None, schema=None):
    codec = codec_for(Annotated[kind or type(value), Avro(schema and json.dumps(schema))])
    return settled(codec.encode, value, "t")


def read(kind, data, schema=None):
    return settled(codec_for(Annotated[kind, Avro(schema and json.dumps(schema))]).decode, data)


def stored(server, data):
    schema = json.loads(server.schemas[int.from_bytes(data[:5]) - 1]["schema"])
    return fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)


@pytest.mark.parametrize(
    ("kind", "given", "error"),
    [
        (int, 19.99 * 100, ": the number has a fraction"),
        (int, 2**63, ": the number does not fit in 64 bits"),
        (int, float("nan"), ": the number does not fit"),
        (int, True, ": expected long, not bool"),
        (int | float | None, 2**70 + 1, ": the number does not fit"),
        (float, "1.5", ": expected double, not str"),
        (float, 10**400, ": the number is too large"),
        (bool, "false", ": expected boolean, not str"),
        (bool, None, ": expected boolean, not None"),
        (None, "a", ": expected null"),
        (str, "\ud800", ": the text is not a valid string"),
        (str, p.SecretStr("a"), ": the value is a secret.*get_secret_value"),
        (UUID, "a", ": the text is not a valid uuid"),
        (Kind, "cash", ": the enum Kind has no such symbol"),
        (date, NOW, ": expected date, not datetime"),
        (date | None, 5, ": expected date, not int"),
        (datetime, 1_700_000_000, ": expected timestamp-micros, not int"),
        (time, NOW.timetz(), ": time-micros has no time zone"),
        (list[str], "abc", ": expected array, not str"),
        (list[int], b"abc", ": expected array, not bytes"),
        (list[Placed] | None, [Placed(1), Placed(0.5)], r"\[1\]\.id: the number has a fraction"),
        (dict[str, int], {1: 1}, r"\[\.\.\.\]: expected string, not int"),
        (dict[int, int], {1: 1, "1": 2}, ": two keys have the same text"),
        (Placed, Cancelled(1), ": expected Placed, not Cancelled"),
        (Placed, PlacedLate(1, 2), r"\.days: the value has a field that Placed lacks"),
        (Placed, {"id": 1, "di": 2}, ": the value has a field that Placed lacks"),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_a_value_that_does_not_fit_raises_with_the_path_of_its_field(server, kind, given, error):
    with pytest.raises(EncodeError, match=rf"\$\.field{error}"):
        write(event(kind)(given))


@pytest.mark.parametrize(
    ("kind", "given"),
    [
        (Literal["card", "cash", None], "card"),
        (date | int, 5),
        (date | int, DAY),
        (int | float, 1.0),
        (float | int, 2**53 + 1),
        (tuple[str, ...] | None, ("null", "a")),
        (dict[int, Decimal], {1: Decimal("1.10")}),
        (datetime, datetime.min.replace(tzinfo=UTC)),
        (Partial, {"id": 1, "note": None}),
    ],
)
def test_a_dataclass_is_read_as_it_was_written(server, kind, given):
    cls = event(kind)
    result = read(cls, write(cls(given))).field
    assert (result, type(result)) == (given, type(given))


@pytest.mark.parametrize(
    ("schema", "given", "result"),
    [
        ("int", 2**31, None),
        ("int", 2.0, 2),
        ("float", 1e300, None),
        ("float", 0.1, 0.10000000149011612),
        (["float", "double"], 0.1, 0.1),
        (["double", "int", "long"], 2**53 + 1, 2**53 + 1),
        (MONEY, Decimal("-1.500"), Decimal("-1.50")),
        (MONEY, Decimal("1.005"), None),
        (MONEY, Decimal(100), None),
        (MONEY, Decimal("NaN"), None),
        (MONEY | {"type": "fixed", "name": "F", "size": 2}, Decimal("-1.28"), Decimal("-1.28")),
        (MILLIS, NOW.replace(microsecond=6999), NOW),
        (MILLIS, 1000, datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)),
        (MILLIS | {"logicalType": "local-timestamp-millis"}, NOW, None),
        ([DATE, MILLIS], NOW, NOW),
        ([DATE, "string"], "2026-01-02", "2026-01-02"),
        (["null", DATE], "2026-01-02", DAY),
        (record("A", id="long"), {"id": 1, "other": 2}, None),
        (record("A", id=["null", "long"]), {}, {"id": None}),
        ([record("A", a="long"), record("B", b="long")], {"b": 1}, {"b": 1}),
        (["null", "long"], ("long", 1), 1),
    ],
)
def test_the_schema_of_the_user_stores_a_value_or_refuses_it(server, schema, given, result):
    schema = record("shop.Event", field=schema)
    if result is None:
        with pytest.raises(EncodeError, match=r"\$\.field"):
            write({"field": given}, schema=schema)
    else:
        assert stored(server, write({"field": given}, schema=schema)) == {"field": result}


def test_the_outbox_refuses_a_value_that_does_not_fit():
    with pytest.raises(EncodeError, match=r"\$\.id: the number has a fraction"):
        encode_deferred(Placed(0.99), "t", Avro())


@pytest.mark.xfail(
    strict=True,
    raises=EncodeError,
    reason="A pydantic model with a set of models cannot be sent as Avro.",
)
def test_a_set_of_frozen_models_is_stored(server):
    key = p.create_model("Key", __config__={"frozen": True}, id=int)
    assert stored(server, write(model(set[key])(field={key(id=1)}))) == {"field": [{"id": 1}]}


def test_a_serializer_does_not_move_a_time(server):
    seconds = model(Annotated[datetime, p.PlainSerializer(lambda at: int(at.timestamp()))])
    for schema in (None, record("Event", field=MILLIS)):
        with pytest.raises(EncodeError, match=r"\$\.field: .*when_used='json'"):
            write(seconds(field=NOW), schema=schema)
    text = model(Annotated[datetime, p.PlainSerializer(datetime.isoformat)])
    assert stored(server, write(text(field=NOW))) == {"field": NOW}


def test_a_struct_stores_its_omitted_defaults_and_refuses_unset(server):
    fields = [("day", date | None, DAY), ("note", str | None | msgspec.UnsetType, msgspec.UNSET)]
    cls = msgspec.defstruct("Event", fields, omit_defaults=True)
    assert stored(server, write(cls(note=None))) == {"day": DAY, "note": None}
    with pytest.raises(EncodeError, match=r"\$\.note: the field has no value"):
        write(cls())


@pytest.mark.parametrize("when_used", ["always", "json"])
@pytest.mark.parametrize("secret", [p.SecretStr("a"), p.SecretBytes(b"a")])
def test_a_secret_is_stored_only_with_a_serializer(server, secret, when_used):
    with pytest.raises(EncodeError, match=r"Event\.field is a secret.*get_secret_value"):
        write(model(type(secret))(field=secret))
    reveal = p.PlainSerializer(lambda value: value.get_secret_value(), when_used=when_used)
    cls = model(Annotated[type(secret), reveal] | None)
    assert read(cls, write(cls(field=secret))).field == secret


def test_an_excluded_field_is_not_in_the_record(server):
    cls = model(p.SecretStr, p.Field(exclude=True))
    assert stored(server, write(cls(field="a"))) == {}


def test_a_model_loses_no_field(server):
    class Open(p.BaseModel, extra="allow"):
        id: int

        @p.computed_field
        def double(self) -> int:
            return 2 * self.id

    inner = p.create_model("Inner", id=(int, 0))
    assert stored(server, write(Open(id=1))) == {"id": 1}
    for value, error in [
        (Open(id=1, other=2), r"\$: the value has a field that Open lacks"),
        (model(Paid)(field=PaidLate(id=1, days=2)), r"\$\.field\.days: the value has a field"),
        (model(int | None).model_construct(), r"\$\.field: the field has no value"),
        (model(Paid).model_construct(field=Refunded(id=1)), "expected Paid, not Refunded"),
        (
            model(inner).model_construct(field=p.SecretStr("a")),
            r"\$\.field",
        ),
        (model(int, p.Field(0, exclude_if=bool))(field=1), r"\$\.field: the model omits"),
    ]:
        with pytest.raises(EncodeError, match=error):
            write(value)


@pytest.mark.parametrize(
    "reader", [Placed, p.create_model("Placed", id=int), msgspec.defstruct("Placed", ["id"])]
)
def test_a_model_does_not_read_another_member_of_the_writers_union(server, reader):
    union = [record("shop.Placed", id="long"), record("shop.Cancelled", id="long")]
    assert read(reader, write(Placed(1), schema=union)) == reader(id=1)
    nested = record("Event", field={"type": "array", "items": union})
    for kind, data in [
        (reader, write(Cancelled(1), schema=union)),
        (event(list[reader]), write({"field": [Cancelled(1)]}, schema=nested)),
    ]:
        with pytest.raises(UndecodableError, match="lacks Cancelled"):
            read(kind, data)


@pytest.mark.parametrize("space", ["shop.", "other.", ""])
def test_a_schema_of_the_reader_reads_a_union_of_the_writer(server, space):
    union = [record("shop.Placed", id="long"), record("shop.Cancelled", id="long")]
    ours = [record(f"{space}Placed", id="long"), record(f"{space}Cancelled", id="long")]
    for schema in (ours, ours[0]):
        assert read(Placed, write(Placed(1), schema=union), schema) == Placed(1)
        with pytest.raises(UndecodableError):
            read(Placed, write(Cancelled(1), schema=union), schema)


def test_a_plain_record_of_the_writer_is_read_with_a_union_of_the_reader(server):
    union = [record("Placed", id="long"), record("Cancelled", id="long")]
    maybe = ["null", record("Note", id="long")]
    theirs, ours = record("E", a=union, b=maybe[1]), record("E", a=union, b=maybe)
    cls = make_dataclass("E", [("a", Placed), ("b", Placed | None)])
    value = cls(Placed(1), Placed(2))
    assert read(cls, write(value, schema=theirs), ours) == value
    assert read(Placed, write(Placed(1)), union) == Placed(1)
    with pytest.raises(UndecodableError, match="lacks Cancelled"):
        read(Placed, write(Cancelled(1)), union)


def test_a_model_of_another_name_reads_every_member_of_the_writers_union(server):
    data = write(Cancelled(1), schema=[record("Placed", id="long"), record("Cancelled", id="long")])
    assert read(Paid, data) == Paid(id=1)
    assert read(dict[str, Any], data) == {"id": 1}


@pytest.mark.parametrize(
    "value", [make_dataclass("Ping", [])(), p.create_model("Ping")(), b""], ids=repr
)
def test_a_value_of_no_bytes_is_read_back(server, value):
    assert read(type(value), write(value)) == value
