"""The command line, the console and the HTTP API with the cluster's schema registry."""

import html
import json
import re
import sys

import pytest

from ottla import __version__
from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.system.installation import install_command
from ottla.schemas import wire
from ottla.testing import Cluster
from tests.support.client.command_line import run_in_process
from tests.support.http import web
from tests.support.http.web import log_in, ok, problem, text_of, token_of
from tests.support.waiting import wait_until

ID = {"name": "id", "type": "int"}
READER = ("reader", "pass:wörd")


def avro(*fields):
    return json.dumps({"type": "record", "name": "Order", "fields": [ID, *fields]})


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1, secure=True) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture(scope="module")
def http(cluster):
    login = (cluster.security.user, cluster.security.password)
    with web.client(cluster, auth=login) as http:
        log_in(http, *login)
        yield http


@pytest.fixture
def ottla(cluster, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)

    def command(
        line, given="", user=(cluster.security.user, cluster.security.password), code=0, **more
    ):
        (tmp_path / "password").write_text(user[1], encoding="utf-8")
        options = ["--bootstrap", cluster.bootstrap, "--user", user[0], "--password-file"]
        authority = cluster.client_config["ssl.ca.location"]
        options += ["password", "--tls-ca", authority]
        return run_in_process(*options, *line.split(), stdin=given.encode(), code=code, **more)

    return command


def test_a_schema_is_checked_registered_shown_and_deleted(ottla, http, tmp_path):
    (tmp_path / "order.avsc").write_text(avro(), encoding="utf-8-sig")
    assert "no subject a/b yet" in ottla("schema check a/b order.avsc").text
    assert "would refuse" in ottla("schema check a/b - --type avro", '{"type": "x"}', code=3).text
    assert "version 1 of a/b" in ottla("schema register a/b order.avsc").text
    email = {"name": "email", "type": "string"}
    assert "email" in ottla("schema check a/b -", avro(email), code=3).text
    elsewhere = f"schema check a/b - --registry {str(http.base_url).rstrip('/')}/nothing"
    assert "check the address" in ottla(elsewhere, avro(email), code=1).errors
    assert "email" in ottla("schema register a/b -", avro(email), code=1).errors
    second = avro({**email, "default": "<b>"})
    ottla("schema register a/b - --dry-run", second)
    assert len(ottla("schema list a/b --json").json) == 1
    schema_id = ottla("schema register a/b - --json", second).json["id"]
    assert ottla(f"schema show --id {schema_id}").json == json.loads(second)
    assert ottla("schema show a/b --version 1").json == json.loads(avro())
    assert f"a/b 2 {schema_id} Avro" in " ".join(ottla("schema list").text.split())

    assert "a/b Avro 2" in text_of(http.get("/console/schemas"))
    page = http.get("/console/schema", params={"subject": "a/b", "compare": 1}).text
    added = html.unescape("".join(re.findall(r"<ins>([^<]*)</ins>", page)))
    assert '"default": "<b>"' in added
    assert '"id"' not in added

    ottla("schema delete a/b --version 2")
    assert "Would delete version 1 of" in ottla("schema delete a/b --dry-run").text
    assert "versions 1, 2 of" in ottla("schema delete a/b --permanent").text
    assert "a/b" in ottla("schema show a/b", code=1).errors
    assert http.get("/console/schema", params={"subject": "a/b"}).status_code == 404


@pytest.mark.parametrize(
    ("name", "schema"),
    [
        ("a.avsc", avro({"name": "to", "type": "shop.Address"})),
        ("a.json", '{"$ref": "address.json"}'),
        ("a.proto", 'syntax = "proto3"; import "address.proto"; message A {}'),
    ],
    ids=["Avro", "JSON Schema", "Protobuf"],
)
def test_a_missing_reference_names_the_option(ottla, tmp_path, name, schema):
    (tmp_path / name).write_text(schema, encoding="utf-8")
    assert "--reference NAME=" in ottla(f"schema check lacking {name}", code=3).text
    assert "--reference NAME=" in ottla(f"schema register lacking {name}", code=1).errors


@pytest.mark.parametrize(
    "lines",
    [
        ['{"type": "enum", "name": "E",', '"doc": "Größe", "symbols": ["A"]}'],
        ['{"type": "object",', '"title": "Größe"}'],
        ['syntax = "proto3";', "// Größe", "message M {}"],
    ],
    ids=["Avro", "JSON Schema", "Protobuf"],
)
def test_a_schema_is_the_same_however_its_file_is_saved(ottla, tmp_path, lines):
    subject, ids = tmp_path.name, set()
    for encoding, end in (("utf-8", "\n"), ("utf-8-sig", "\r\n")):
        (tmp_path / "saved").write_bytes(end.join([*lines, ""]).encode(encoding))
        ids.add(ottla(f"schema register {subject} saved --json").json["id"])
    assert len(ids) == 1
    (tmp_path / "saved").write_bytes("\r\n".join(lines).encode("cp1252"))
    assert "line 2: the byte 0xF6" in ottla(f"schema check {subject} saved", code=1).errors


def test_names_cannot_control_the_terminal(ottla):
    def schema(kind):
        return json.dumps(
            {"type": "object", "properties": {"x\x1b[2J\x9b\nforged": {"type": kind}}}
        )

    subject = "turned\u202e"
    for line, given, code in (
        (f"register {subject} -", schema("integer"), 0),
        (f"register {subject} -", schema("string"), 1),
        (f"check {subject} -", schema("string"), 3),
        (f"show {subject}", "", 0),
        (f"list {subject}", "", 0),
    ):
        outcome = ottla(f"schema {line}", given, code=code, is_terminal=True)
        printed = outcome.text + outcome.errors
        assert re.search(r"\\u202e|forged", printed)
        assert not re.search("\x1b\\[2J|[\x9b\u202e]|^forged", printed, re.M)


def preselected(http, topic):
    page = http.get(f"/console/topics/{topic}/produce")
    assert page.status_code == 200
    choices = re.findall(r'<select name="(\w+)"(.*?)</select>', page.text, re.S)
    return {name for name, options in choices if 'value="schema" selected' in options}


@pytest.mark.parametrize(
    "schema",
    [
        avro(),
        '{"type": "object", "properties": {"id": {"type": "integer"}}}',
        'syntax = "proto3";\nimport "a/m.proto";\nmessage Order { int32 id = 1; M m = 2; }',
    ],
    ids=["Avro", "JSON Schema", "Protobuf"],
)
def test_json_is_sent_with_a_schema_and_found_again(cluster, ottla, http, schema):
    topic = cluster.fresh_topic()
    ottla("schema register a/m.proto -", 'syntax = "proto3"; message M {}')
    assert preselected(http, topic) == set()
    for subject in (f"0-{topic}-other", f"{topic}-value"):
        ottla(f"schema register {subject} -", schema)
    assert preselected(http, topic) == {"kind"}
    ottla(f"schema register {topic}-key -", '"string"')
    assert preselected(http, topic) == {"kind", "key_kind"}
    ottla(f'produce {topic} --encode --key "k" --key-subject {topic}-key', '{"id": 1}\n\n')
    refused = ottla(f"produce {topic} --encode", '{"id": "x"}\n', code=1)
    assert "line 1 has a value that does not fit version 1" in refused.errors
    url, named = f"/v1/topics/{topic}", {"subject": f"{topic}-value"}
    ok(http.post(f"{url}/records", params=named, json={"id": 2}))
    items = [{"value_json": {"id": 3}}, {"value_json": {"id": "x"}}]
    refusal = problem(http.post(f"{url}/batches", json={"records": items, **named}), 422)
    assert refusal.startswith("records[1].value does not fit")
    ok(http.post(f"{url}/batches", json={"records": items[:1], **named}))
    page = http.get(form := f"/console/topics/{topic}/produce?copy=0:0")
    assert '"id": 1' in text_of(page)
    shown = text_of(http.get(f"/console/topics/{topic}/records/0/0"))
    assert f"{topic}-value" in shown  # although an earlier subject has the same id
    fields = {"action": "produce", "token": token_of(page), "kind": "schema", "value": '{"id":4}'}
    fields["basis"] = html.unescape(re.search(r'name="basis" value="([^"]*)"', page.text)[1])
    assert http.post(form, data=fields).status_code == 303

    found = web.read_all(http, topic, decode=True)
    assert [one["value_decoded"] for one in found] == [{"id": n} for n in (1, 2, 3, 4)]
    assert ottla(f"consume {topic} -e --decode --key --where id=1").text == '"k"\t{"id": 1}\n'


def test_the_second_message_of_a_protobuf_file_is_edited_as_json(cluster, ottla, http):
    topic = cluster.fresh_topic()
    schema = 'syntax = "proto3"; message A {} message B { int64 id = 1; bool paid = 2; }'
    ottla(f"schema register {topic}-value -", schema)
    ottla(f"produce {topic} --encode", '{"@type": "B", "id": 43}')
    page = http.get(f"/console/topics/{topic}/produce?copy=0:0")
    assert '"@type": "B"' in text_of(page)


def test_consume_names_the_extra_that_it_lacks(cluster, ottla, monkeypatch):
    topic = cluster.fresh_topic()
    ottla(f"schema register {topic}-value -", 'syntax = "proto3"; message L { int32 id = 1; }')
    ottla(f"produce {topic} --encode", '{"id": 1}\n{"id": 300}')  # the first looks like a long
    monkeypatch.setitem(sys.modules, "ottla.schemas.protobuf", None)
    assert ottla(f"consume {topic} -e").errors == ""
    for options in ("-e --decode", "-e --decode -n 1", "-e --where id=1"):
        errors = ottla(f"consume {topic} {options}").errors
        assert errors.count(install_command("schemas")) == 1


def test_a_cut_value_with_the_schema_of_its_topic_is_no_number(cluster, ottla, http):
    topic = cluster.fresh_topic()
    found = ottla(f"schema register {topic}-value - --json", '"string"').json
    ok(http.post(f"/v1/topics/{topic}/records", content=wire.frame(found["id"], b"\x20ab")))
    printed = ottla(f"consume {topic} -e --decode")
    assert printed.text.endswith("20 61 62\n")
    assert printed.errors.count("does not fit") == 1


def test_the_right_to_a_subject_is_enough_to_decode_and_is_needed(cluster, ottla):
    topic = cluster.fresh_topic()
    for subject in ("open", "secret"):
        ottla(f"schema register {subject} -", avro({"name": f"{subject}_field", "type": "int"}))
        ottla(f"produce {topic} --subject {subject}", f'{{"id": 1, "{subject}_field": 2}}')
    ottla(f"schema register {topic}-value -", avro())
    closed = cluster.fresh_topic()
    ottla(f"produce {closed} --subject secret", '{"id": 70000, "secret_field": 2}')
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.set_password(*READER)
        writing = ("User:reader", "*", Operation.WRITE, AclPermission.ALLOW)
        right = ("User:reader", "*", Operation.READ, AclPermission.ALLOW)
        names = {ResourceType.SUBJECT: "open", ResourceType.TOPIC: topic}
        acls = [Acl(kind, PatternType.LITERAL, x, *right) for kind, x in names.items()]
        acls.append(Acl(ResourceType.TOPIC, PatternType.LITERAL, closed, *right))
        admin.create_acls([*acls, Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, *writing)])
    with web.client(cluster, auth=READER) as http:
        wait_until(lambda: http.get(f"/v1/topics/{topic}").is_success)
        (found,) = web.read_all(http, topic, text="_field", decode=True)
        assert found["value_decoded"] == {"id": 1, "open_field": 2}
        log_in(http, *READER)
        page = text_of(http.get(f"/console/topics/{topic}/records"))
        assert "you need the right to read the schema's subject" in page
        assert "secret" not in page + text_of(http.get("/console/schemas"))
        assert http.get("/console/schema?subject=secret").status_code == 403
        assert preselected(http, topic) == set()
        search = {"path": "$.id", "equals": "70000"}
        assert (
            "the right" in ok(http.get(f"/v1/topics/{closed}/records", params=search))["notes"][0]
        )
        assert "the right" in text_of(http.get(f"/console/topics/{closed}/records", params=search))
    assert "the right" in ottla(f"consume {closed} -e --where id=70000", user=READER).errors
    printed = ottla(f"consume {topic} -e --decode --contains _field", user=READER)
    assert printed.json == {"id": 1, "open_field": 2}


def test_only_a_user_who_may_read_the_subject_is_warned_of_plain_json(cluster, ottla, monkeypatch):
    monkeypatch.setattr("ottla.cli.records.plain_json.LOOKUP_SECONDS", 60)
    topic, writer = cluster.fresh_topic(), ("writer", "a long password")
    ottla(f"schema register {topic}-value -", avro())

    def allow(kind, name, operation):
        right = ("User:writer", "*", operation, AclPermission.ALLOW)
        admin.create_acls([Acl(kind, PatternType.LITERAL, name, *right)])

    def produce():
        return ottla(f"produce {topic}", '{"id": 1}', user=writer, code=None)

    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        admin.set_password(*writer)
        allow(ResourceType.TOPIC, topic, Operation.WRITE)
        wait_until(lambda: produce().code == 0)
        assert produce().errors == ""
        allow(ResourceType.SUBJECT, f"{topic}-value", Operation.READ)
        wait_until(lambda: "add --encode" in produce().errors)


def test_the_commands_show_an_alias_and_delete_nothing_through_it(ottla, http):
    for subject in ("payroll", "shop-old"):
        ottla(f"schema register {subject} -", avro())
    ok(http.put("/config/shop-old", json={"alias": "payroll"}))
    for options in ("--dry-run", "--version 1", "--permanent --yes"):
        assert "alias of 'payroll'" in ottla(f"schema delete shop-old {options}", code=1).errors
    for command in ("show shop-old", "list shop-old", "check shop-old -", "register shop-old -"):
        assert "shop-old is an alias of payroll" in ottla(f"schema {command}", avro()).errors
    assert "shop-old is an alias of payroll" in ottla("schema list").text
    assert ok(http.get("/subjects/payroll/versions")) == [1]


def test_a_command_finds_a_reference_in_the_context_of_its_subject(ottla):
    ottla("schema register :.eu:part -", avro())
    ottla("schema register :.eu:whole - --reference Order=part", '["null", "Order"]')
    assert "Order=:.eu:part:1" in ottla("schema show :.eu:whole").errors


def test_the_registry_describes_itself_to_a_program_with_a_login(cluster, http):
    as_json = {"accept": "application/vnd.schemaregistry.v1+json"}
    assert ok(http.get("/", headers=as_json)) == {}
    assert http.get("/", follow_redirects=False).status_code == 307
    assert ok(http.get("/v1/metadata/version"))["version"] == __version__
    cluster_id = ok(http.get("/v1/metadata/id"))["scope"]["clusters"]["kafka-cluster"]
    assert f"Cluster {cluster_id}<" in http.get("/console/").text
    assert http.delete("/v1/metadata/id").json()["error_code"] == 405
    with web.client(cluster) as stranger:
        assert stranger.get("/v1/metadata/id").json()["error_code"] == 401


def test_a_change_with_an_unknown_parameter_is_refused(http):
    assert http.post("/v1/topics", json={"name": "kept"}).is_success
    sent = http.post("/v1/topics/kept/batches?subject=a", json={"records": [{"value": "1"}]})
    assert "fields of the body" in problem(sent, 400)
    assert "dry_run" in problem(http.delete("/v1/topics/kept?dry_run=true"), 400)
    assert "name of the topic" in problem(http.delete("/v1/topics/kept?confirm=false"), 422)
    assert web.read_all(http, "kept") == []
    assert http.delete("/v1/topics/kept?confirm=kept").status_code == 204


def test_deleting_the_topic_of_the_registry_needs_a_confirmation(http):
    ok(http.post("/subjects/needed/versions", json={"schema": '"int"'}))
    assert "stores the schema registry" in text_of(http.get("/console/topics/_schemas"))
    assert "?confirm=_schemas" in problem(http.delete("/v1/topics/_schemas"), 422)
    assert "needed" in ok(http.get("/subjects"))


def test_producing_follows_an_alias_but_an_edited_copy_keeps_its_schema(http):
    def produce(subject):
        ok(http.post(f"/v1/topics/moved/records?partition=0&subject={subject}", content="1"))

    old, new = (
        ok(http.post(f"/subjects/{subject}/versions", json={"schema": schema}))["id"]
        for subject, schema in (("moved-value", '"int"'), ("moved-to", '"long"'))
    )
    topic = {"name": "moved", "settings": {"ottla.value.schema.validation": "id"}}
    assert http.post("/v1/topics", json=topic).is_success
    produce("moved-value")
    for alias in ("moved-value", "moved-key"):
        ok(http.put(f"/config/{alias}", json={"alias": "moved-to"}))
        produce(f":.:{alias}")
    values = [one["value"].encode() for one in web.read_all(http, "moved")]
    assert values == [wire.frame(one, b"\2") for one in (old, new, new)]
    assert http.get("/console/topics/moved/produce").text.count('"schema" selected') == 2
    assert '"hex" selected' in http.get("/console/topics/moved/produce?copy=0:0").text


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_whole_file_with_a_byte_order_mark_is_encoded(ottla, tmp_path, encoding):
    ottla(f"schema register {encoding}-value -", avro())
    (tmp_path / "order.json").write_text('{\r\n  "id": 7\r\n}\r\n', encoding=encoding)
    assert "unchanged" not in ottla(f"produce {encoding} --encode --whole -f order.json").errors
    assert ottla(f"consume {encoding} --to-end --decode").json == {"id": 7}
