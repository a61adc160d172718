"""The registry refuses a reader's number type that cannot hold every written value."""

import io
import json
from contextlib import suppress
from itertools import permutations, product

import fastavro
import pytest
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

from ottla.schemas.formats import parse
from ottla.schemas.protobuf_compatibility import incompatibilities
from tests.support.http.registry_broker import Broker, record

NARROWED = ["NUMBER_TYPE_NARROWED"]
LIMITS = [0, 1, 2, -1, *(n for b in (31, 32, 63, 64) for n in (2**b - 1, -(2**b)))]
FAMILIES = [
    ("int32", "int64", "uint32", "uint64", "bool", "Open", "Closed", "Larger"),
    ("sint32", "sint64"),
    ("fixed32", "sfixed32"),
    ("fixed64", "sfixed64"),
]
CLOSED_ENUMS = {"Closed": [0, 1], "Larger": [0, 1, 2]}


def message_class(kind):
    """Return a message class with the field `n`, built without protoc."""
    file = FileDescriptorProto(name="a", syntax="proto2" if kind in CLOSED_ENUMS else "proto3")
    field = file.message_type.add(name="A").field.add(name="n", number=1, label="LABEL_OPTIONAL")
    if kind.islower():
        field.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
    else:
        field.type, field.type_name = field.TYPE_ENUM, f".{kind}"
        enum = file.enum_type.add(name=kind)
        for number in CLOSED_ENUMS.get(kind, [0]):
            enum.value.add(name=f"V{number}", number=number)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("A"))


def test_a_protobuf_type_is_refused_exactly_if_the_library_reads_another_number():
    for old, new in (pair for family in FAMILIES for pair in permutations(family, 2)):
        writer, reader = message_class(old), message_class(new)
        written = []
        for number in LIMITS:
            with suppress(ValueError, OverflowError):
                written.append(writer(n=number))
        is_exact = all(reader.FromString(one.SerializeToString()).n == one.n for one in written)
        found = incompatibilities(reader.DESCRIPTOR.file, writer.DESCRIPTOR.file)
        assert [problem.code for problem in found] == ([] if is_exact else NARROWED), (old, new)


def test_a_narrower_protobuf_type_is_found_wherever_it_is():
    text = """syntax = "proto2"; import "b";
        message A {
          repeated KIND many = 1; map<KIND, KIND> table = 2; oneof choice { KIND one = 3; }
          optional B imported = 4; optional group Part = 5 { optional KIND n = 1; }
          extensions 100 to 199;
        }
        extend A { optional KIND extra = 100; }"""
    imported = 'syntax = "proto3"; message B { KIND n = 1; }'
    wide, narrow = (
        parse("PROTOBUF", text.replace("KIND", kind), {"b": imported.replace("KIND", kind)})
        for kind in ("int64", "int32")
    )
    places = ["A.many", "A.table.key", "A.table.value", "A.one", "B.n", "A.Part.n", "A.extra"]
    assert sorted(problem.field for problem in narrow.incompatibilities(wide)) == sorted(places)
    assert wide.incompatibilities(narrow) == []


def avro_codes(old, new):
    reader, writer = (parse("AVRO", json.dumps(node)) for node in (new, old))
    return [problem.code for problem in reader.incompatibilities(writer)]


@pytest.mark.parametrize(
    "place",
    [
        lambda kind: kind,
        lambda kind: ["null", kind],
        lambda kind: {"type": "map", "values": {"type": "array", "items": kind}},
        lambda kind: ["null", json.loads(record({"name": "n", "type": kind}))],
    ],
)
def test_an_avro_promotion_that_rounds_is_refused_wherever_it_is(place):
    moment = {"type": "long", "logicalType": "timestamp-micros"}
    for old, new in [("int", "float"), ("long", "float"), ("long", "double"), (moment, "double")]:
        assert avro_codes(place(old), place(new)) == NARROWED, (old, new)
    for old, new in [("int", "long"), ("int", "double"), ("float", "double")]:
        assert avro_codes(place(old), place(new)) == [], (old, new)


def test_an_avro_union_is_refused_exactly_if_the_reader_chooses_a_branch_that_rounds():
    unions = map(list, permutations(["int", "long", "float", "double"], 2))
    for (old, bits), union in product([("int", 31), ("long", 63)], unions):
        data = io.BytesIO()
        fastavro.schemaless_writer(data, old, 2**bits - 1)
        read = fastavro.schemaless_reader(io.BytesIO(data.getvalue()), old, union)
        # fastavro returns a double for a float. Other libraries round to a float.
        promotion = next(kind for kind in union if kind != "int")
        is_float = isinstance(read, float) and promotion == "float"
        is_exact = read == 2**bits - 1 and not is_float
        assert avro_codes(old, union) == ([] if is_exact else NARROWED), (old, union)


def avro(*kinds):
    """Return a record with a field of each kind. None leaves a field out."""
    fields = [{"name": f"n{i}", "type": kind, "default": 0} for i, kind in enumerate(kinds) if kind]
    return record(*fields)


def protobuf(*kinds):
    fields = "".join(f"{kind} n{i} = {i + 1};" for i, kind in enumerate(kinds) if kind)
    return f'syntax = "proto3"; message Order {{ {fields} }}'


formats = pytest.mark.parametrize(
    ("schema", "options", "wide", "narrow"),
    [(avro, {}, "long", "double"), (protobuf, {"schemaType": "PROTOBUF"}, "int64", "int32")],
)


@formats
@pytest.mark.parametrize("level", [None, "FORWARD"])
def test_only_the_lenient_policy_accepts_a_narrower_type(schema, options, wide, narrow, level):
    broker = Broker()
    old, new = (narrow, wide) if level else (wide, narrow)
    if level:
        broker.configure("a", compatibility=level)
    broker.register("a", schema(old), **options)
    assert broker.register("a", schema(new), **options) == 409
    assert "Order.n0" in broker.message
    assert "LENIENT" in broker.message
    broker.configure("a", compatibilityPolicy="LENIENT")
    assert broker.register("a", schema(new), **options) == (2, 2)


@formats
@pytest.mark.parametrize("level", ["BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE"])
def test_a_stored_narrowing_stays_usable_and_excuses_no_other_field(
    schema, options, wide, narrow, level
):
    broker = Broker()
    old, new = (wide, narrow) if level == "BACKWARD_TRANSITIVE" else (narrow, wide)
    broker.configure("a", compatibility=level)
    broker.store("a", 1, schema(old, old), **options)
    broker.store("a", 2, schema(new), version=2, **options)
    assert broker.register("a", schema(new), **options) == (2, 2)
    assert broker.register("a", schema(new, new), **options) == 409
    assert broker.register("a", schema(new, old), **options) == (3, 3)
