"""JSON and Protobuf keep a value as it is, on the way out and on the way in, or refuse it."""

import json
from dataclasses import dataclass
from decimal import Decimal
from math import inf, nan
from typing import Annotated, Any, Literal

import msgspec
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.wrappers_pb2 import Int32Value, Int64Value
from pydantic import (
    AliasPath,
    BaseModel,
    Field,
    Secret,
    SecretBytes,
    SecretStr,
    SerializeAsAny,
    TypeAdapter,
    computed_field,
    create_model,
    field_serializer,
)

from ottla.app.codecs import (
    EncodeError,
    JsonSchema,
    Protobuf,
    SchemaRegistry,
    UndecodableError,
    codec_for,
    encode,
)
from ottla.app.codecs.plain import bare_encoder
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled

LONG = "1.123456789012345678"


def model(kind):
    return create_model("Model", x=(kind, ...))


@dataclass
class Box:
    x: Any


class Struct(msgspec.Struct):
    x: float | None


class Point(BaseModel, frozen=True):
    y: float


class Point3(Point, frozen=True):
    z: float


class Pin(Secret[int]):
    def _display(self):
        return "hidden"


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ({"a": [1.0, nan]}, r"\$\.a\[1\]: JSON has no NaN"),
        (Box({"b": -inf}), r"\$\.x\.b: JSON has no NaN"),
        (Struct(inf), r"\$\.x: JSON has no NaN"),
        (Box([Point(y=nan)]), r"\$\.x\[0\]\.y: JSON has no NaN"),
        (model(float | None)(x=nan), r"\$\.x: JSON has no NaN"),
        (model(Any)(x={3: Box(inf)}), r"\$\.x\.3\.x: JSON has no NaN"),
        (model(set[Point])(x={Point(y=inf)}), r"\$\.x\[\*\]\.y: JSON has no NaN"),
        (model(Point)(x=Point3(y=1, z=2)), r"\$\.x: the declared class lacks fields"),
        (model(list[Point] | None)(x=[Point(y=1), Point3(y=1, z=2)]), r"\$\.x\[1\]: the declared"),
        (Box(model(dict[str, Point])(x={"a": Point3(y=1, z=2)})), r"\$\.x\.x\.a: the declared"),
        (model(Point).model_construct(x=Box(1)), r"\$\.x: the declared class lacks fields"),
        (model(SecretStr)(x="4111"), r"\$\.x: a secret.*field_serializer"),
        (model(list[SecretBytes])(x=[b"4111"]), r"\$\.x\[0\]: a secret"),
        (model(Any)(x=SecretStr("4111")), r"\$\.x: a secret"),
        (model(dict[SecretStr, int])(x={"4111": 1}), r"\$\.x: a secret"),
        (model(Pin)(x=4111), r"\$\.x: a secret"),
        ({"a": SecretStr("4111")}, r"\$\.a: a secret"),
        ({1: "a", "1": "b"}, r"\$: two keys"),
        (Box({1: "a", "1": "b"}), r"\$\.x: two keys"),
        (model(dict[int | str, int])(x={1: 1, "1": 2}), r"\$\.x: two keys"),
        (Box([object()]), r"\$\.x\[0\]: object has no JSON form"),
    ],
)
def test_a_value_that_json_would_change_is_refused_with_its_path(server, value, message):
    for format in (None, JsonSchema()):
        with pytest.raises(EncodeError, match=message) as refusal:
            settled(encode, value, "orders", format, SchemaRegistry())
        assert "4111" not in str(refusal.value)
    with pytest.raises(TypeError, match=message):
        bare_encoder(type(value))(value)


def test_values_that_only_look_changed_are_written():
    class Login(BaseModel, ser_json_inf_nan="strings"):
        password: SecretStr
        unsent: SecretStr = Field(SecretStr("a"), exclude=True)
        empty: SecretStr = SecretStr("")
        mask: str = "*" * 10
        limit: float = inf
        note: None = None

        @field_serializer("password", when_used="json")
        def reveal(self, secret):
            return secret.get_secret_value()

    login = {"password": "b", "empty": "", "mask": "*" * 10, "limit": "Infinity", "note": None}
    value = {1: None, "2": Login(password="b"), "3": msgspec.Raw(b"[ null ]")}
    assert json.loads(encode(value)) == {"1": None, "2": login, "3": [None]}


class Price(BaseModel):
    amount: Decimal
    rate: float = 0


@dataclass
class Cart:
    price: Price


def test_a_pydantic_decimal_reads_all_digits_of_a_number():
    data = f'{{"amount": {LONG}, "rate": {LONG}}}'.encode()
    price = Price(amount=Decimal(LONG), rate=float(LONG))
    assert codec_for(Price).decode(data) == price
    assert codec_for(dict[str, list[Price | None]]).decode(b'{"a":[%b]}' % data) == {"a": [price]}
    assert codec_for(Cart).decode(b'{"price":%b}' % data) == Cart(price)
    assert codec_for(Price).decode(b'{"amount":1e-400}').amount == Decimal("1e-400")


class Placed(BaseModel):
    kind: Literal["placed"] = "placed"
    order_id: int = Field(0, serialization_alias="orderId")


class Cancelled(BaseModel, extra="forbid"):
    kind: Literal["cancelled"] = "cancelled"
    number: int = Field(serialization_alias="orderId")
    city: str = Field("", validation_alias=AliasPath("places", 0))

    @computed_field
    @property
    def label(self) -> str:
        return f"order {self.number}"


class History(BaseModel):
    events: list[Placed | Cancelled]


@dataclass
class Envelope:
    event: Placed


@pytest.mark.parametrize(
    "value",
    [
        Placed(order_id=7),
        Cancelled(number=7, places=["Oslo"]),
        History(events=[Cancelled(number=7), Placed(order_id=8)]),
        Envelope(Placed(order_id=7)),
    ],
)
def test_a_model_reads_the_names_that_it_writes(server, value):
    assert codec_for(type(value)).decode(encode(value)) == value
    codec = codec_for(Annotated[type(value), JsonSchema()])
    data = settled(codec.encode, value, "orders")
    assert codec.decode(data) == value
    schema = json.loads(server.schemas[0]["schema"])
    assert schema["properties"].keys() == json.loads(data[5:]).keys()


def test_a_model_prefers_the_name_that_it_declares_for_reading():
    assert codec_for(Placed).decode(b'{"orderId": 1, "order_id": 2}').order_id == 2


def test_the_schema_of_a_decimal_allows_numbers_and_strings(server):
    settled(encode, Price(amount=1), "orders", JsonSchema(), SchemaRegistry())
    assert json.loads(server.schemas[0]["schema"]) == TypeAdapter(Price).json_schema()


def message(package, name, field):
    file = descriptor_pb2.FileDescriptorProto(name="a.proto", package=package, syntax="proto3")
    file.message_type.add(name=name).field.add(name=field, number=1, type="TYPE_INT64")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{package}.{name}"))


@pytest.mark.parametrize(
    ("value", "reader"),
    [
        (Int32Value(value=7), Int64Value),
        (message("shop", "Cancelled", "id")(id=7), message("shop", "Placed", "id")),
        (message("bank", "Event", "cents")(cents=7), message("shop", "Event", "id")),
    ],
)
def test_another_protobuf_message_is_undecodable(server, value, reader):
    data = settled(encode, value, "orders", Protobuf(), SchemaRegistry())
    with pytest.raises(UndecodableError, match=f"it is the message {value.DESCRIPTOR.full_name}"):
        settled(codec_for(Annotated[reader, Protobuf()]).decode, data)


def test_a_copy_of_a_protobuf_message_in_another_package_is_read(server):
    value = message("shop", "Int64Value", "value")(value=7)
    data = settled(encode, value, "orders", Protobuf(), SchemaRegistry())
    assert settled(codec_for(Annotated[Int64Value, Protobuf()]).decode, data).value == 7


@pytest.mark.parametrize("kind", [SerializeAsAny[Point], Point | Point3, Point | Any])
def test_a_subclass_is_stored_whole_if_its_field_allows_that(kind):
    assert json.loads(encode(model(kind)(x=Point3(y=1, z=2)))) == {"x": {"y": 1, "z": 2}}


def test_a_subclass_that_adds_no_field_is_stored():
    class Origin(Point, frozen=True):
        pass

    assert json.loads(encode(model(Point)(x=Origin(y=0)))) == {"x": {"y": 0}}
