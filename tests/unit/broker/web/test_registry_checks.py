"""What the schema registry demands of a new schema, and tolerates in a stored one."""

import base64
import json
import sys
from functools import partial

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.core.system.child_process import ChildProcess
from ottla.schemas import json_schema_compatibility, protobuf_compiler
from ottla.schemas.formats import parse
from tests.support.http.registry_broker import ID, NOTE, Broker, record, uses

P3 = 'syntax = "proto3";\n'
PROTOBUF = {"schemaType": "PROTOBUF"}
DECIMAL = {"type": "bytes", "logicalType": "decimal"}
STRING, INTEGER = {"type": "string"}, {"type": "integer"}


@pytest.fixture
def broker():
    return Broker()


def of_type(kind):
    return record({"name": "a", "type": kind})


def having(**properties):
    return {"type": "object", "properties": properties}


@pytest.mark.parametrize(
    ("schema", "word"),
    [
        (record(NOTE | {"default": None}), "default"),
        (record(name="my-db.public.Order"), "my-db"),
        (of_type({"type": ["null", "long"], "logicalType": "timestamp-millis"}), "logicalType"),
        (of_type(["null", {"type": "Order", "secret": True}]), "secret"),
        (of_type(["null", DECIMAL]), "decimal"),
        (of_type(DECIMAL | {"precision": 2, "scale": 3}), "scale"),
        (of_type(DECIMAL | {"type": "fixed", "name": "F", "size": 4, "precision": 10}), "size"),
        ('{"type":"record","name":"Order","fields":[1],"fields":[]}', "fields"),
    ],
)
def test_broken_avro_is_refused_when_it_is_new_and_usable_when_it_is_stored(broker, schema, word):
    assert broker.register("a", schema) == 42201
    assert word in broker.message
    assert "validateNewSchemas" in broker.message
    broker.configure("a", validateNewSchemas=False)
    assert broker.register("a", schema) == (1, 1)
    assert word in broker.get("/schemas/ids/1")["schema"]
    broker.configure("a", validateNewSchemas=True)
    assert broker.register("a", schema) == (1, 1)
    assert broker.register("a", record(ID | {"default": 0})) == (2, 2)


@pytest.mark.parametrize(
    ("old", "new", "is_accepted"),
    [
        (having(a=STRING), having(a=STRING, b=STRING), True),
        (having(a=STRING), having() | {"additionalProperties": False}, True),
        (having(a=having()), having(a=having(b=STRING)), True),
        (having(a=STRING), having(a=INTEGER), False),
        (having(), having(b=STRING) | {"required": ["b"]}, False),
        ({"type": "object", "oneOf": [having(a=STRING), having()]}, having(a=INTEGER), False),
        ({"additionalProperties": STRING}, {"additionalProperties": INTEGER}, False),
        (having(z=STRING), having(**{f"a{n}": STRING for n in range(150)}, z=INTEGER), False),
    ],
)
def test_the_lenient_policy_ignores_only_undeclared_properties(broker, old, new, is_accepted):
    broker.register("a", json.dumps(old), schemaType="JSON")
    assert broker.register("a", json.dumps(new), schemaType="JSON") == 409
    broker.configure("a", compatibilityPolicy="LENIENT")
    assert broker.register("a", json.dumps(new), schemaType="JSON") == (
        (2, 2) if is_accepted else 409
    )


def test_a_comparison_that_runs_out_of_time_is_no_verdict(broker, monkeypatch):
    broker.register("a", json.dumps(INTEGER), schemaType="JSON")
    body = {"schema": '{"type":"number"}', "schemaType": "JSON"}
    with monkeypatch.context() as patch:
        patch.setattr(json_schema_compatibility, "SECONDS", 0)
        assert broker.ask("POST", "/compatibility/subjects/a/versions", body) == 503
        assert broker.register("a", **body) == 503
    assert broker.register("a", **body) == (2, 2)


@pytest.mark.slow
@pytest.mark.process
def test_a_compilation_that_runs_out_of_time_is_no_verdict_and_is_forgotten(broker, monkeypatch):
    text = P3 + "".join(f"message M{n} {{ int32 a = 1; }}" for n in range(1_000))
    assert broker.register("other", text, **PROTOBUF) == (1, 1)
    broker.store("a", 7, text + "// stored", **PROTOBUF)
    protobuf_compiler._worker.stop()
    # Like the real worker when its watchdog ends it.
    program = [sys.executable, "-c", "input(); print('started'); raise SystemExit(1)"]
    start = partial(ChildProcess, program)
    with monkeypatch.context() as patch:
        patch.setattr(protobuf_compiler._worker, "_start", start)
        assert broker.register("a", text, **PROTOBUF) == 503
        assert broker.register("b", text + "// new", **PROTOBUF) == 503
        assert broker.get("/schemas/ids/7?format=serialized") == 503
    assert broker.register("a", text, **PROTOBUF) == (7, 1)


@pytest.mark.process
@pytest.mark.parametrize(
    ("head", "options"),
    [
        ("", '(private) = true, json_name = "M"'),
        ("", '(a.b).c = -1e-3, (d) = { e: [1, 2], f: "];" }, json_name = "M", (g) = 1'),
        ('import "gogo.proto"; option (gogo.all) = true; option old = 1;', 'json_name = "M"'),
        ("enum E { A = 0 [(label) = 'a']; }", 'json_name = "M"'),
        ("service S { rpc F (google.protobuf.FieldMask) returns (User); }", 'json_name = "M"'),
    ],
)
def test_protobuf_that_only_another_registry_accepts_stays_usable(broker, head, options):
    text = f"{P3}{head} message User {{ string mail = 1 [{options}]; }}"
    assert broker.register("new", text, **PROTOBUF) == 42201
    broker.store("a", 7, text, **PROTOBUF)
    assert broker.register("a", "// note\n" + text.replace(" = ", "="), **PROTOBUF) == (7, 1)
    data = base64.b64decode(broker.get("/schemas/ids/7?format=serialized")["schema"])
    assert FileDescriptorProto.FromString(data).message_type[0].field[0].json_name == "M"
    assert parse("PROTOBUF", text).decode(b"\0\x0a\1x") == '{"mail":"x"}'
    mended = P3 + 'message User { string mail = 1 [json_name = "M"]; }'
    assert broker.register("a", mended.replace("string", "double"), **PROTOBUF) == 409
    assert broker.register("a", mended, **PROTOBUF) == (8, 2)
    user = P3 + 'import "a.proto"; message Team { User lead = 1; }'
    assert broker.register("b", user, **PROTOBUF, **uses("a.proto", "a")) == (9, 1)


def test_a_stored_text_that_no_parser_accepts_is_found(broker):
    broker.store("a", 7, of_type("Unknown"))
    body = {"schema": of_type("Unknown")}
    assert broker.register("a", **body) == (7, 1)
    assert broker.ask("POST", "/subjects/a", body)["id"] == 7
    assert broker.ask("POST", "/compatibility/subjects/a/versions", body)["is_compatible"]
    assert broker.register("a", of_type("Other")) == 42201


@pytest.mark.process
@pytest.mark.parametrize(
    ("language", "feature"),
    [
        ("java", "utf8_validation = VERIFY"),
        ("go", "api_level = API_OPAQUE"),
        ("cpp", "string_type = VIEW"),
    ],
)
@pytest.mark.parametrize("edition", ['"2023"; import', '"2024"; import option'])
def test_the_features_of_editions_need_no_reference(broker, edition, language, feature):
    text = f"""edition = {edition} "google/protobuf/{language}_features.proto";
        option features.(pb.{language}).{feature}; message Row {{ string a = 1; }}"""
    assert broker.register("a", text, **PROTOBUF) == (1, 1), broker.message
    assert feature.split()[-1] in broker.get("/schemas/ids/1")["schema"]
    for query in ("", "?format=serialized"):
        assert broker.register("b", broker.get(f"/schemas/ids/1{query}")["schema"], **PROTOBUF) == (
            1,
            1,
        )


@pytest.mark.process
def test_a_schema_with_only_a_public_import_stands_for_that_file(broker):
    row, wrapper = P3 + "package p; message Row { string a = 1; }", P3 + 'import public "r.proto";'
    assert parse("PROTOBUF", wrapper, {"r.proto": row}).encode({"a": "x"}) == b"\0\x0a\1x"
    broker.register("row", row, **PROTOBUF)
    broker.register("other", row.replace("string", "double"), **PROTOBUF)
    broker.register("a", row, **PROTOBUF)
    assert broker.register("a", wrapper, **PROTOBUF, **uses("r.proto", "row")) == (3, 2)
    assert broker.register("a", wrapper, **PROTOBUF, **uses("r.proto", "other")) == 409
