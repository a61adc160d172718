"""A listener receives the value that was sent, or the send raises."""

import enum
import json
import re
from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Literal, TypedDict
from uuid import UUID

import msgspec
import pytest
from pydantic import AwareDatetime, BaseModel, Field, Json, PastDate, RootModel, create_model

from ottla.app.codecs import Avro, EncodeError, JsonSchema, UndecodableError, codec_for, encode
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled

NOW = datetime(2026, 1, 1, tzinfo=UTC)


class Charge(BaseModel):
    cents: int


class Refund(BaseModel):
    cents: int


class Fee(BaseModel):
    kind: Literal["fee"] = "fee"
    cents: int = Field(0, serialization_alias="Cents")


def model(kind, **config):
    return create_model("Event", __config__=config, x=(kind, ...))


def data_class(kind):
    return make_dataclass("Event", [("x", kind)])


def struct(kind):
    return msgspec.defstruct("Event", [("x", kind)])


def received(value, form, kind=None):
    data = settled(codec_for(Annotated[type(value), form]).encode, value, "t")
    return settled(codec_for(Annotated[kind or type(value), type(form)()]).decode, data).x


@pytest.mark.parametrize("build", [data_class, struct, model])
@pytest.mark.parametrize(
    ("sent", "expected"), [("abcd", b"abcd"), (b"abcd", "abcd"), (UUID(int=1), str(UUID(int=1)))]
)
def test_avro_converts_text_for_a_changed_field(server, build, sent, expected):
    assert received(build(type(sent))(x=sent), Avro(), build(type(expected) | None)) == expected


@pytest.mark.parametrize("sent", [Decimal("5.00"), 5])
def test_avro_keeps_a_decimal_and_an_int_apart(server, sent):
    assert repr(received(model(int | Decimal)(x=sent), Avro())) == repr(sent)


@pytest.mark.parametrize(
    ("value", "remedy"),
    [
        (model(Charge | Refund)(x=Refund(cents=5)), "Literal"),
        (model(list[Charge | Refund | None])(x=[None, Refund(cents=5)]), "Literal"),
        (model(list[Charge] | list[Refund])(x=[Refund(cents=5)]), "Literal"),
        (model(timedelta, ser_json_temporal="milliseconds")(x=timedelta(seconds=5)), "temporal"),
        (model(bytes, ser_json_bytes="base64")(x=b"abc"), "val_json_bytes"),
        (model(bytes, val_json_bytes="hex")(x=b"xyz"), "val_json_bytes"),
    ],
)
def test_json_refuses_what_the_model_would_read_as_another_value(value, remedy):
    for sent in (value, [value]):
        with pytest.raises(EncodeError, match=rf"\.x.*{remedy}"):
            encode(sent)


@pytest.mark.parametrize(
    "value",
    [
        model(Charge | Refund)(x=Charge(cents=5)),
        model(Charge | Fee)(x=Fee(cents=5)),
        model(datetime, ser_json_temporal="milliseconds")(x=NOW),
        model(bytes, ser_json_bytes="base64", val_json_bytes="base64")(x=b"\xff"),
    ],
)
def test_json_stores_what_the_model_reads_back(value):
    assert codec_for(type(value)).decode(encode(value)) == value


@pytest.mark.parametrize("build", [data_class, struct, model])
def test_avro_reads_a_long_as_a_datetime(server, build):
    assert received(build(int)(x=1767225600 * 10**6), Avro(), build(datetime)) == NOW


@pytest.mark.parametrize("build", [data_class, model])
@pytest.mark.parametrize("number", [5, 1767225600, 1767225600 * 10**3, 1767225600 * 10**9, 1.5])
def test_avro_does_not_guess_the_unit_of_a_number(server, build, number):
    with pytest.raises(UndecodableError, match="unknown unit"):
        received(build(type(number))(x=number), Avro(), build(datetime | None))


@pytest.mark.parametrize("kind", [date, time, timedelta, AwareDatetime, PastDate])
def test_avro_does_not_guess_the_unit_for_any_nested_time(server, kind):
    sent = model(dict[str, list[int]])(x={"a": [0, 86400]})
    with pytest.raises(UndecodableError, match="unknown unit"):
        received(sent, Avro(), model(dict[str, list[kind]]))


@pytest.mark.parametrize("build", [data_class, model])
def test_avro_reads_both_sides_of_a_changed_time_field_with_a_union(server, build):
    for sent in (1767225600, NOW):
        assert received(build(type(sent))(x=sent), Avro(), build(int | datetime)) == sent
    with pytest.raises(UndecodableError):
        received(build(datetime)(x=NOW), Avro(), build(int))


def test_avro_does_not_read_nanoseconds_as_microseconds(server):
    field = {"name": "x", "type": {"type": "long", "logicalType": "timestamp-nanos"}}
    schema = json.dumps({"type": "record", "name": "Event", "fields": [field]})
    with pytest.raises(UndecodableError, match="timestamp-nanos"):
        received(model(datetime)(x=datetime(1970, 2, 1, tzinfo=UTC)), Avro(schema))


class Counts(TypedDict):
    n: int


@pytest.mark.parametrize(
    ("kind", "sent", "path"),
    [
        (int, True, ""),
        (float | None, False, ""),
        (int | str, True, ""),
        (Annotated[int, Field(gt=0)] | None, True, ""),
        (list[int], [1, True], "[1]"),
        (set[int], {True}, "[*]"),
        (dict[str, tuple[bool, int]], {"a": (True, True)}, ".a[1]"),
        (Counts, {"n": True}, ".n"),
        (Fee, Fee.model_construct(cents=True), ".Cents"),
        (RootModel[int], RootModel[int].model_construct(True), ""),
        (plain := data_class(int), plain(True), ".x"),
    ],
)
def test_json_refuses_a_bool_that_pydantic_would_write_as_a_number(kind, sent, path):
    value = model(kind).model_construct(x=sent)
    for outer in (value, [value]):
        with pytest.raises(EncodeError, match=re.escape(f".x{path}: a bool")):
            encode(outer)


def test_json_stores_a_bool_that_is_declared_beside_a_number():
    value = model(tuple[int | bool, bool, int])(x=(True, False, 1))
    assert encode(value) == b'{"x":[true,false,1]}'


@pytest.mark.xfail(
    strict=True,
    raises=UndecodableError,
    reason="A listener cannot read Avro's `timestamp-nanos` as a `datetime`.",
)
def test_avro_reads_nanoseconds_as_a_datetime(server):
    field = {"name": "x", "type": {"type": "long", "logicalType": "timestamp-nanos"}}
    schema = json.dumps({"type": "record", "name": "Event", "fields": [field]})
    assert received(data_class(datetime)(NOW), Avro(schema)) == NOW


@pytest.mark.xfail(
    strict=True,
    raises=UndecodableError,
    reason="A pydantic model cannot read the `Json[...]` field that it writes.",
)
def test_a_model_reads_its_json_field():
    value = model(Json[dict[str, int]])(x='{"a": 1}')
    assert codec_for(type(value)).decode(encode(value)) == value


@pytest.mark.xfail(
    strict=True,
    raises=EncodeError,
    reason="`JsonSchema()` refuses a combination of several members of an `enum.Flag`.",
)
def test_json_schema_stores_combined_flags(server):
    flags = enum.Flag("flags", ["A", "B"])
    assert received(data_class(flags)(flags(3)), JsonSchema()) == flags(3)


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="In JSON, the `EncodeError` for a lone surrogate, or for pydantic bytes that are not "
    "UTF-8, does not name the field.",
)
@pytest.mark.parametrize("value", [model(bytes)(x=b"\xff"), data_class(str)("\ud800")])
def test_the_error_for_invalid_text_has_a_path(value):
    with pytest.raises(EncodeError, match=r"\$\.x"):
        encode(value)
