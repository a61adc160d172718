"""Protobuf schemas: both forms, imports, limits, records and refusals."""

import base64
import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from google.protobuf import descriptor_pb2, struct_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.schemas import protobuf_compiler
from ottla.schemas.formats import InvalidSchema, InvalidValue, parse

pytestmark = pytest.mark.process

P3 = 'syntax = "proto3";\n'
ORDER = (
    P3
    + """package shop;
import "google/protobuf/timestamp.proto";
import "google/protobuf/any.proto";
message Order {
  int64 order_id = 1;
  message Line { string sku = 1; uint32 count = 2; }
  map<string, int32> stock = 2;
  message Note { string text = 1; }
  repeated Line lines = 3;
  google.protobuf.Timestamp at = 4;
  optional bool gift = 5;
  oneof payment { string card = 6; bytes token = 7; }
  google.protobuf.Any extra = 8;
  State state = 9;
}
enum State { NEW = 0; PAID = 1; }
message Refund { double amount = 1; }
"""
)
PROTO2 = r"""syntax = "proto2";
package old;
import public "google/protobuf/descriptor.proto";
option java_package = "org.example";
message Rule { optional string name = 1; repeated int32 limits = 2; }
extend google.protobuf.FieldOptions {
  optional Rule rule = 50000; repeated string tag = 50001; optional float weight = 50002;
}
message A {
  option deprecated = true;
  required string s = 1 [default = "a\"\\\n é", json_name = "S", (tag) = "x", (tag) = "y"];
  optional bytes b = 2 [default = "\000\377\\x'", (rule) = { name: "ü" limits: [1, 2] }];
  optional double d = 3 [default = -inf, (weight) = 0.1];
  message Before {}
  repeated group Item = 4 { optional E e = 1 [default = TWO]; }
  message After {}
  oneof choice { int32 x = 5; group Pick = 6 { optional int32 y = 1; } }
  repeated int32 a_1__b = 7 [packed = true];
  reserved 10, 12 to 14; reserved "gone";
  extensions 100 to max;
  extend A { optional int32 more = 100; }
}
enum E { option allow_alias = true; ONE = 1; TWO = -2; UNO = 1 [deprecated = true];
  reserved 9 to max; }
service S { rpc Get (stream A) returns (A) { option deprecated = true; }
  rpc Put (A) returns (stream A); }
"""
EDITION = """edition = "2023";
option features.field_presence = IMPLICIT;
message A {
  int32 a = 1 [features.field_presence = LEGACY_REQUIRED];
  A b = 2 [features.message_encoding = DELIMITED];
  map<string, string> m = 3 [features.utf8_validation = NONE];
  reserved gone;
}
"""


def proto(text, references=None):
    return parse("PROTOBUF", text, references)


def descriptor(schema):
    return FileDescriptorProto.FromString(base64.b64decode(schema.serialized()))


@pytest.mark.parametrize(
    "text",
    [ORDER, PROTO2, EDITION, 'edition = "2024"; local message A { export enum E { E_A = 0; } }'],
    ids=["proto3", "proto2", "2023", "2024"],
)
def test_text_and_descriptor_lose_nothing(text):
    schema = proto(text)
    for form in (schema.text(), schema.serialized()):
        assert descriptor(proto(form)) == descriptor(schema)
    normalized = schema.text(normalize=True)
    assert proto(normalized).text(normalize=True) == normalized


def test_a_generated_descriptor_is_the_same_schema_as_its_text():
    for module in (struct_pb2, descriptor_pb2):
        schema = proto(base64.b64encode(module.DESCRIPTOR.serialized_pb).decode())
        assert proto(schema.text()).text() == schema.text()
        assert [one.name for one in descriptor(schema).message_type] == list(
            module.DESCRIPTOR.message_types_by_name
        )


def test_layout_comments_and_qualified_names_do_not_change_the_text():
    plain = P3 + "package p;\n\nmessage A {\n  .p.A a = 1;\n}\n"
    saved = "\ufeff// import 'x';\r\nsyntax='proto3';package p;/* { é */message A{A a=1;}\r\n"
    assert proto(saved).text() == plain


def test_normalizing_sorts_fields_but_keeps_the_positions_of_messages():
    one = proto(P3 + "message B { int32 b = 2; oneof o { bool y = 4; bool x = 3; } } message A {}")
    two = proto(P3 + "message B { oneof o { bool x = 3; bool y = 4; } int32 b = 2; } message A {}")
    assert one.text() != two.text()
    assert one.text(normalize=True) == two.text(normalize=True)
    assert descriptor(proto(one.text(normalize=True))).message_type[0].name == "B"


def test_a_map_as_other_registries_spell_it_is_a_map():
    spelled = """message A { repeated .A.TagsEntry tags = 1;
      message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; } }"""
    short = "message A { map<string, int32> tags = 1; }"
    assert proto(P3 + spelled).text() == proto(P3 + short).text()


def test_common_types_and_confluents_options_need_no_reference():
    schema = proto(
        P3 + 'import "google/type/money.proto"; import "confluent/type/decimal.proto";'
        "message A { google.type.Money m = 1;"
        ' confluent.type.Decimal d = 2 [(confluent.field_meta).tags = "PII"]; }'
    )
    assert '(confluent.field_meta) = { tags: "PII" }' in proto(schema.serialized()).text()


def test_references_may_be_indirect_in_base64_and_named_like_paths():
    inner = proto(P3 + "package c; message C { int32 n = 1; }").serialized()
    references = {"../c.proto": inner, "b": P3 + 'import public "../c.proto";'}
    schema = proto(P3 + 'import /**/ "b"; message A { c.C c = 1; }', references)
    again = proto(schema.serialized(), references)
    assert again.decode(schema.encode({"c": {"n": 1}})) == '{"c":{"n":1}}'


def test_an_import_never_reads_a_file(tmp_path, monkeypatch):
    (tmp_path / "a.proto").write_text(P3 + "message A {}", "utf-8")
    monkeypatch.chdir(tmp_path)
    path = (tmp_path / "a.proto").as_posix()
    for name in (path, "a.proto", path.replace("a.proto", r"\141.proto")):
        with pytest.raises(InvalidSchema, match="not among the references"):
            proto(P3 + f'import "{name}";').check()
    # Here the name is that of a reference, but protoc decodes it to the path.
    escaped = path.replace("a.proto", r"\141.proto")
    with pytest.raises(InvalidSchema, match="not found"):
        proto(P3 + f'import "{escaped}";', {escaped: P3})


LONG_NAMES = "message B {}" + "".join(f"B f{n} = {n};" for n in range(1, 4000)) + "}"
CHAIN = {f"{n}": P3 + f'import "{n + 1}";' for n in range(200)}


@pytest.mark.parametrize(
    ("text", "references", "message"),
    [
        (
            P3 + "message A {\n int32 a = 1;\n int32 b = 1; }",
            {},
            "line 4, column 12: Field number 1",
        ),
        (P3 + "message A { B b = 1; }", {}, '"B" is not defined'),
        (P3 + 'import "b";', {"b": P3 + "message {"}, "in the reference 'b': line 2"),
        (P3 + 'import "a";', {"a": 'import "b";', "b": 'import "a";'}, "circle: a -> b -> a"),
        (P3 + 'import "0";', CHAIN, "more than 100 files deep"),
        (P3 + "message A {" * 40 + "}" * 40, {}, "nest"),
        (P3 + "option (a) = " + "{a" * 100_000, {}, "nested more than 64"),
        (P3 + '/*"' * 100_000, {}, "line 2"),
        (P3 + 'option java_package = "\\xff\ud800";\0', {}, "line 2"),
        (P3 + f"message {'A' * 256} {{}}", {}, "more than 255 characters"),
        (P3 + f"message {'A' * 255} {{" + LONG_NAMES, {}, "too large with its full type names"),
        ("garbage", {}, "neither a .proto file nor"),
        ('{"type": "string"}', {}, "line 1"),
    ],
    ids=range(13),
)
def test_a_bad_schema_is_refused_with_its_cause(text, references, message):
    with pytest.raises(InvalidSchema, match=message):
        proto(text, references)


def test_damaged_descriptors_and_records_raise_only_the_two_errors():
    rng = random.Random(1)

    def damaged(data):
        data = bytearray(data)
        data[rng.randrange(len(data))] = rng.randrange(256)
        return bytes(data)

    refused_schemas = refused_reads = 0
    for text in (ORDER, PROTO2):
        data = base64.b64decode(proto(text).serialized())
        for _ in range(30):
            try:
                schema = proto(base64.b64encode(damaged(data)).decode())
            except InvalidSchema:
                refused_schemas += 1
                continue
            proto(schema.text(normalize=True))
    schema = proto(ORDER)
    record = schema.encode(VALUE)
    for _ in range(300):
        for read in (schema.decode, schema.validate):
            try:
                read(damaged(record))
            except InvalidValue:
                refused_reads += 1
    # Some damage leaves valid bytes, so both outcomes must occur.
    assert 0 < refused_schemas < 2 * 30
    assert 0 < refused_reads < 2 * 300


def test_the_compiler_serves_threads_and_is_replaced_when_it_ends():
    proto(P3 + "message First {}")
    protobuf_compiler._worker._process.kill()
    with ThreadPoolExecutor(4) as pool:
        texts = list(pool.map(lambda n: proto(P3 + f"message T{n} {{}}").text(), range(8)))
    assert texts == [P3 + f"\nmessage T{n} {{}}\n" for n in range(8)]


VALUE = {
    "order_id": "9007199254740993",
    "stock": {"é": 1},
    "lines": [{"sku": "a", "count": 0}],
    "at": "2026-01-02T03:04:05Z",
    "token": "AP8=",
    "extra": {"@type": "type.googleapis.com/shop.Refund", "amount": 1.5},
    "state": "NEW",
}


@pytest.mark.parametrize("extra", [VALUE["extra"], {"@type": "x/other.Type", "value": "CAE="}])
def test_a_value_comes_back_with_its_defaults(extra):
    schema, value = proto(ORDER), {**VALUE, "extra": extra}
    schema.validate(payload := schema.encode(value))
    assert json.loads(schema.decode(payload)) == value


def test_message_indexes_choose_the_message():
    schema = proto(ORDER)
    assert schema.encode({"orderId": 1}) == b"\0\x08\x01"
    assert schema.encode({"@type": "Refund"}) == b"\x02\x02"
    assert schema.encode({"@type": "shop.Order.Note", "text": "a"}) == b"\x04\0\x04\n\x01a"
    assert schema.decode(b"\x02\0") == schema.decode(b"\0")
    # With and without the hidden message of the map:
    note = '{"@type":"shop.Order.Note","text":""}'
    assert schema.decode(b"\x04\0\x04") == schema.decode(b"\x04\0\x02") == note


@pytest.mark.parametrize("payload", [b"\0\x08\x01", b"\x02\x02", b"\x04\0\x04\n\x01a"])
def test_a_decoded_value_is_encoded_as_the_same_message(payload):
    schema = proto(ORDER)
    assert schema.encode(json.loads(schema.decode(payload))) == payload


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ({"amount": 1}, 'no field named "amount".*"@type"'),
        ({"lines": [{"count": -1}]}, "count"),
        ({"@type": "Nope"}, "it has shop.Order, "),
        ([], "must be a JSON object"),
        ({"extra": {"@type": "x/other.Type"}}, "value"),
    ],
)
def test_a_wrong_value_is_refused(value, message):
    with pytest.raises(InvalidValue, match=message):
        proto(ORDER).encode(value)


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"\x01",
        b"\x02\x08",
        b"\xfe" * 9,
        b"\0\x08",
        b"\0\x0a\x01a",
        b"\0\x78\x01",
        b"\0\x32\x01\xff",
    ],
)
def test_validation_refuses_what_the_schema_does_not_describe(payload):
    with pytest.raises(InvalidValue):
        proto(ORDER).validate(payload)


def test_validation_demands_required_fields():
    with pytest.raises(InvalidValue, match="lacks required fields: a"):
        proto(EDITION).validate(b"\0")


def test_a_small_record_cannot_become_a_huge_text():
    fields = "".join(f"int32 f{n} = {n};" for n in range(2, 1000))
    with pytest.raises(InvalidValue, match="more than 1,000,000 fields"):
        proto(P3 + f"message A {{ repeated A a = 1; {fields} }}").decode(b"\0" + b"\n\0" * 5000)


def test_a_refusal_names_the_field_and_a_change_that_is_accepted():
    old = proto(P3 + "package p; message A { map<string, int32> m = 1; }")
    new = proto(P3 + "package p; message A { map<string, string> m = 1; }")
    [problem] = new.incompatibilities(old)
    assert problem.describe("version 1") == (
        "A.m.value: field 2 is string in the new schema, but int32 in version 1; keep the type "
        "int32, or reserve the number and add a field with a new one (FIELD_SCALAR_KIND_CHANGED)"
    )
    remedied = proto(P3 + "package p; message A { reserved 1; map<string, string> m = 2; }")
    assert remedied.incompatibilities(old) == old.incompatibilities(remedied) == []


def test_a_change_in_an_imported_message_is_found():
    text = P3 + 'import "b"; message A { B b = 1; }'
    old, new = (
        proto(text, {"b": P3 + f"message B {{ {kind} n = 1; B next = 2; }}"})
        for kind in ("int32", "string")
    )
    assert [one.field for one in new.incompatibilities(old)] == ["B.n"]
