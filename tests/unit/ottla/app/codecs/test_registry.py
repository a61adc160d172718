from __future__ import annotations

import enum
import json
import sys
import time
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Annotated
from uuid import UUID

import msgspec
import pydantic
import pytest
from google.protobuf.duration_pb2 import Duration
from opentelemetry.proto.resource.v1.resource_pb2 import Resource

from ottla.app.codecs import (
    Avro,
    EncodeError,
    JsonSchema,
    Protobuf,
    SchemaPending,
    SchemaRegistry,
    UndecodableError,
    codec_for,
    encode,
)
from ottla.app.codecs.avro_schema import derive_schema
from ottla.core.errors import ConfigError
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled


class Size(enum.Enum):
    SMALL = "SMALL"


@dataclass
class Order:
    id: int
    note: str | None = None
    size: Size = Size.SMALL
    tags: list[str] = field(default_factory=list)


@dataclass
class Chain:
    next: Chain | None


class Invoice(msgspec.Struct, rename="camel", tag=True):
    first_order: Order
    orders: dict[int, Order]
    total: Decimal
    at: datetime
    day: date
    id: UUID
    scan: bytes


class Customer(pydantic.BaseModel):
    full_name: str = pydantic.Field(alias="fullName")
    since: datetime
    order: Order | None = None
    friend: Customer | None = None


NOW = datetime(2026, 1, 2, 3, 4, 5, 6, UTC)
VALUES = [
    Order(1, "fragile", tags=["a"]),
    Chain(Chain(None)),
    Invoice(Order(1), {2: Order(2)}, Decimal("1.10"), NOW, NOW.date(), UUID(int=1), b"\xff"),
    Customer(fullName="A", since=NOW, order=Order(1), friend=Customer(fullName="B", since=NOW)),
    "text",
]
FIRST = b"\0\0\0\0\1"


def record(name, **fields):
    listed = [{"name": name, "type": kind} for name, kind in fields.items()]
    return json.dumps({"type": "record", "name": name, "fields": listed})


@pytest.mark.parametrize(
    ("format", "values"),
    [
        (Avro(), VALUES),
        (JsonSchema(), VALUES),
        (Protobuf(), [Duration(), Resource(dropped_attributes_count=3)]),
    ],
)
def test_values_survive_each_format_and_known_schemas_need_no_request(server, format, values):
    registry = SchemaRegistry()
    for value in values:
        data = settled(encode, value, "orders", format, registry)
        assert server.schemas[int.from_bytes(data[:5]) - 1] == server.subjects["orders-value"][-1]
        decode = codec_for(Annotated[type(value), format], registry).decode
        assert settled(decode, data) == value
        requests = server.requests
        assert decode(encode(value, "orders", format, registry)) == value
        assert server.requests == requests


def test_a_derived_schema_has_the_defaults_of_its_class():
    size = {"type": "enum", "name": "Size", "symbols": ["SMALL"]}
    assert derive_schema(Order)["fields"] == [
        {"name": "id", "type": "long"},
        {"name": "note", "type": ["null", "string"], "default": None},
        {"name": "size", "type": size, "default": "SMALL"},
        {"name": "tags", "type": {"type": "array", "items": "string"}, "default": []},
    ]


def test_a_reader_accepts_a_foreign_schema_with_references(server):
    server.add("shop", {"schema": record("com.acme.Shop", city="string")})
    references = [{"name": "com.acme.Shop", "subject": "shop", "version": 1}]
    schema = record("com.acme.Placed", id="int", shop="com.acme.Shop")
    server.add("orders-value", {"schema": schema, "references": references})
    data = b"\0\0\0\0\2" + b"\x0e\x06Ulm"
    assert settled(codec_for(Annotated[Order, Avro]).decode, data) == Order(7)
    assert settled(codec_for(Annotated[dict, Avro()]).decode, data)["shop"] == {"city": "Ulm"}


def test_a_writer_obeys_schema_subject_and_register(server):
    schema = record("Order", id="int")
    registry, cautious = SchemaRegistry(), Avro(schema, subject="all", register=False)
    with pytest.raises(EncodeError, match="Schema not found"):
        settled(encode, {"id": 7}, "orders", cautious, SchemaRegistry())
    for format in (Avro(schema, subject="all"), cautious):
        assert settled(encode, {"id": 7}, "orders", format, registry) == FIRST + b"\x0e"
    assert list(server.subjects) == ["all"]


def test_tombstones_need_no_registry(server):
    for annotation in (Annotated[Order | None, Avro()], Annotated[Order, Avro()] | None):
        codec = codec_for(annotation)
        assert (codec.decode(None), codec.encode(None, "orders")) == (None, None)


@pytest.mark.parametrize(
    "failure", [(503, {}), (401, {"error_code": 401}), (404, "no route"), (200, {"status": "up"})]
)
def test_records_wait_while_the_registry_fails(server, failure, caplog):
    server.add("orders-value", {"schema": record("Order", id="int")})
    server.failure = failure
    registry = SchemaRegistry(server.url.replace("//", "//alice:secret@"))
    codec = codec_for(Annotated[Order, Avro()], registry)
    calls = [lambda: codec.decode(FIRST + b"\x0e"), lambda: codec.encode(Order(1), "orders")]
    for call in calls * 3:
        with pytest.raises(SchemaPending) as raised:
            call()
        raised.value.wait_sync()
    server.failure = None
    assert list(map(settled, calls)) == [Order(7), b"\0\0\0\0\2\2\0\0\0"]
    state = "refuses the app" if failure[0] == 401 else "is unavailable"
    assert caplog.text.count(f"{server.url} {state}") == 1
    assert "secret" not in caplog.text


def test_a_missing_right_causes_one_line_and_ever_fewer_requests(server, caplog, monkeypatch):
    monkeypatch.setattr("ottla.app.codecs.registry._SCHEMA_WAIT_SECONDS", 0.001)
    caplog.set_level("INFO")
    server.failure = 403, {"error_code": 40301, "message": "alice needs the right 'write'"}
    codec = codec_for(Annotated[Order, Avro()])
    began_at = time.monotonic()
    while server.requests < 9:
        with pytest.raises(SchemaPending) as raised:
            codec.encode(Order(1), "orders")
        raised.value.wait_sync()
    assert time.monotonic() - began_at >= 0.25  # pauses of 1, 2, 4, … 128 ms
    assert "refuses the app: alice needs the right 'write'" in str(raised.value)
    server.failure = None
    assert settled(codec.encode, Order(1), "orders").startswith(FIRST)
    lines = [line for line in caplog.messages if server.url in line]
    assert lines == [f"{raised.value}; the records that need it wait"]


def test_a_silent_registry_blocks_no_caller_and_receives_one_request(server):
    server.add("orders-value", {"schema": record("Order", id="int")})
    server.responding.clear()
    decode = codec_for(Annotated[Order, Avro()]).decode
    for _ in range(100):
        with pytest.raises(SchemaPending, match="no response yet"):
            decode(FIRST + b"\x0e")
    server.responding.set()
    assert (settled(decode, FIRST + b"\x0e"), server.requests) == (Order(7), 1)


@pytest.mark.parametrize(
    ("schema", "data", "text"),
    [
        ('"long"', b'{"id": 1}', "does not begin with a schema id"),
        ('"long"', b"\0\xff\0\0\0\0", "does not begin with a schema id"),
        ('"long"', b"\0\0\0\0\x09\0", "schema id 9.*Schema not found"),
        (record("A", id="string"), FIRST + b"\2a", r"\$.id"),
        (record("A", id="string"), FIRST + b"\xfe" * 8 + b"\1", "not a valid Order"),
        (record("A", id=["null", "A"]), FIRST + b"\2" * 500_000, "nested too deeply"),
        (record("A", id={"type": "array", "items": "null"}), FIRST + b"\xfe\x7f\0", "empty items"),
    ],
    ids=["json", "negative id", "unknown id", "wrong type", "cut", "deep", "endless"],
)
def test_a_bad_avro_record_is_a_decode_error(server, schema, data, text):
    server.add("orders-value", {"schema": schema})
    with pytest.raises(UndecodableError, match=text):
        settled(codec_for(Annotated[Order, Avro()]).decode, data)


def test_a_recursive_avro_value_of_ordinary_depth_is_decoded(server):
    server.add("orders-value", {"schema": record("A", next=["null", "A"], id="long")})
    data = FIRST + b"\2" * 60 + b"\0" + b"\x0e" * 61  # the limit that the manual states
    assert settled(codec_for(Annotated[Order, Avro()]).decode, data) == Order(7)


def test_a_json_schema_is_enforced_in_both_directions(server):
    codec = codec_for(Annotated[dict, JsonSchema('{"required": ["id"]}')])
    with pytest.raises(UndecodableError, match='"id" is a required'):
        codec.decode(FIRST + b"{}")
    with pytest.raises(EncodeError, match='"id" is a required'):
        settled(codec.encode, {}, "orders")


def test_an_incompatible_schema_is_an_encode_error(server):
    server.failure = (409, {"error_code": 409, "message": "incompatible"})
    with pytest.raises(EncodeError, match="topic orders.*incompatible"):
        settled(encode, Order(1), "orders", Avro(), SchemaRegistry())


@pytest.mark.parametrize(
    ("format", "value"), [(Avro(), Order(1)), (JsonSchema(), Order(1)), (Protobuf(), Duration())]
)
def test_a_codec_registers_without_a_value_and_again_after_the_ids_are_forgotten(
    server, format, value
):
    registry = SchemaRegistry()
    codec = codec_for(Annotated[type(value), format], registry)
    settled(codec.register, "orders")
    assert codec.encode(value, "orders").startswith(FIRST)
    assert settled(codec.decode, codec.encode(value, "orders")) == value
    server.schemas.insert(0, {"schema": record("Refund", cents="long")})
    registry.forget()
    assert settled(codec.encode, value, "orders").startswith(b"\0\0\0\0\2")


def test_an_id_is_read_with_its_new_schema_after_the_ids_are_forgotten(server):
    registry = SchemaRegistry()
    codec = codec_for(Annotated[dict, Avro()], registry)
    for name in ("id", "cents"):
        server.schemas[:] = [{"schema": record("Any", **{name: "long"})}]
        assert settled(codec.decode, FIRST + b"\x0e") == {name: 7}
        registry.forget()


def test_a_wrong_declaration_says_what_to_do(server, monkeypatch):
    def refusal(format):
        with pytest.raises(ConfigError) as raised:
            codec_for(Annotated[Order, format])
        return str(raised.value)

    assert "protoc" in refusal(Protobuf())
    assert "cannot use Avro for Order" in refusal(Avro("{"))
    assert "$defs" in refusal(JsonSchema(json.dumps({"$ref": f"{server.url}/order"})))
    monkeypatch.delenv("OTTLA_SCHEMA_REGISTRY")
    assert "OTTLA_SCHEMA_REGISTRY" in refusal(Avro())
    monkeypatch.setitem(sys.modules, "ottla.app.codecs.avro", None)
    assert "confluent-kafka[avro]" in refusal(Avro())
