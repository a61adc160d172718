"""A listener receives the value that was sent, or the send raises."""

import enum
import json
from dataclasses import make_dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID

import msgspec
import pytest
from pydantic import BaseModel, Field, Json, create_model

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


@pytest.mark.xfail(
    strict=True,
    raises=UndecodableError,
    reason="After an Avro field changes between `int` and `datetime`, earlier records become dead"
    " letters, or pydantic guesses the number's unit.",
)
def test_avro_reads_a_long_as_a_datetime(server):
    assert received(data_class(int)(1767225600 * 10**6), Avro(), data_class(datetime)) == NOW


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
