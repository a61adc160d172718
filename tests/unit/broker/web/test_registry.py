"""The schema registry's REST API, on a fake node."""

import json
from urllib.parse import quote

import pytest

from broker.http.site import messages
from broker.http.site.look_ups import is_simple_lookup, simple_lookup_response
from tests.support.http.registry_broker import ID, NOTE, Broker, record, uses


@pytest.fixture
def broker():
    return Broker()


def test_one_schema_has_one_id_and_guid_in_all_subjects(broker):
    assert broker.register("a", record(ID)) == (1, 1)
    assert broker.register("a", record(ID).replace(" ", "\r\n ")) == (1, 1)
    assert broker.register("b", record(ID)) == (1, 1)
    assert broker.register("b", record()) == (2, 2)
    assert len(broker.log) == 3
    first = broker.get("/schemas/ids/1")
    assert broker.get(f"/schemas/guids/{first['guid']}") == first
    assert broker.get("/schemas/ids/1/schema") == json.loads(record(ID))
    assert broker.get("/schemas/ids/1/subjects") == ["a", "b"]
    assert broker.get("/subjects/b/versions/latest")["id"] == 2
    assert broker.get("/subjects?offset=1&limit=-1") == ["b"]
    assert [one["id"] for one in broker.get("/schemas?latestOnly=True")] == [1, 2]
    assert broker.ask("POST", "/subjects/b", {"schema": record(ID)})["version"] == 1


@pytest.mark.parametrize("subject", ["google/type/a.proto", "a b+c%2F", "größe", "versions"])
def test_a_subject_may_have_any_printable_name(broker, subject):
    assert broker.register(quote(subject, safe=""), '"int"') == (1, 1)
    assert broker.get("//subjects/") == [subject]


@pytest.mark.parametrize(
    ("method", "target", "body", "code"),
    [
        ("GET", "/associations/resources/-/orders", None, 404),
        ("PUT", "/subjects", None, 405),
        ("GET", "/subjects/other/versions", None, 40401),
        ("GET", "/subjects/a/versions/2", None, 40402),
        ("GET", "/subjects/a/versions/0", None, 42202),
        ("GET", "/subjects/a/versions/" + "9" * 5000, None, 42202),
        ("GET", "/subjects/a%00/versions", None, 42208),
        ("GET", "/subjects?limit=x", None, 400),
        ("DELETE", "/subjects/a?permanent=1", None, 400),
        ("GET", "/subjects/a/metadata?key=owner", None, 400),
        ("GET", "/schemas?lifecycle=STRONG", None, 422),
        ("GET", "/schemas/ids/1?findTags=PII", None, 422),
        ("PUT", "/config/a", {"compatibilityPolicy": "LOGICAL"}, 422),
        ("PUT", "/config/a", {"compatibility": "FULL", "aliasForDeks": "b"}, 422),
        ("PUT", "/config", {"alias": "a"}, 42208),
        ("PUT", "/config/a", {"alias": "a"}, 42208),
        ("POST", "/subjects/:.eu:/versions", {"schema": record()}, 42208),
        ("POST", "/subjects/a/versions?force=true", {"schema": record()}, 422),
        ("POST", "/subjects/a/versions?format=logical", {"schema": record()}, 422),
        ("POST", "/subjects/a/versions", {"schema": record(), "schemaTagsToAdd": [{}]}, 422),
        ("POST", "/subjects/a/versions", {"schema": record(), "ruleset": {"a": 1}}, 422),
        ("POST", "/subjects/a", {"schema": "{"}, 42201),
        ("GET", "/schemas/ids/x", None, 40403),
        ("GET", "/config/a", None, 40408),
        ("GET", "/mode/a", None, 40409),
        ("PUT", "/config", {"compatibility": "SOME"}, 42203),
        ("PUT", "/mode", {"mode": "SOME"}, 42204),
        ("PUT", "/mode", {"mode": "IMPORT"}, 42205),
        ("POST", "/subjects/a", {"schema": '"int"'}, 40403),
        ("POST", "/subjects/a/versions", b"{", 400),
        ("POST", "/subjects/a/versions", b"[" * 100_000, 422),
        ("POST", "/subjects/a/versions", {"schema": {"type": "int"}}, 422),
        ("POST", "/subjects/a/versions", {}, 42201),
        ("POST", "/subjects/a/versions", {"schema": "{"}, 42201),
        ("POST", "/subjects/a/versions", {"schema": "{}", "schemaType": "XML"}, 42201),
        ("POST", "/subjects/a/versions", {"schema": record(), "id": 7}, 42205),
        ("POST", "/subjects/a/versions", {"schema": record(), "version": 7}, 42201),
        ("DELETE", "/subjects/a?permanent=true", None, 40405),
        ("DELETE", "/subjects/a/versions/1?permanent=true", None, 40407),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_wrong_request_gets_confluents_code(broker, method, target, body, code):
    broker.register("a", record(ID))
    assert broker.ask(method, target, body) == code
    assert len(broker.log) == 1


def test_a_refusal_names_the_field_the_version_and_the_remedy(broker):
    broker.register("a", record(ID))
    assert broker.register("a", record(ID, NOTE)) == 409
    assert all(word in broker.message for word in ("note", "version 1", "default"))
    body = {"schema": record(ID, NOTE)}
    verdict = broker.ask("POST", "/compatibility/subjects/a/versions/latest?verbose=true", body)
    assert not verdict["is_compatible"]
    assert verdict["messages"][0] in broker.message
    assert broker.ask("POST", "/compatibility/subjects/new/versions", body)["is_compatible"]


@pytest.mark.parametrize(
    ("level", "accepted"),
    [
        ("NONE", "add drop require"),
        ("BACKWARD", "drop require"),
        ("BACKWARD_TRANSITIVE", "drop"),
        ("FORWARD", "add require"),
        ("FULL", "require"),
        ("FULL_TRANSITIVE", ""),
    ],
)
def test_each_level_accepts_its_changes(broker, level, accepted):
    optional = {**NOTE, "default": ""}
    changes = {
        "add": record(ID, optional, {"name": "more", "type": "int"}),
        "drop": record(optional),
        "require": record(ID, NOTE),
    }
    broker.ask("PUT", "/config", {"compatibility": level.lower()})
    for name, schema in changes.items():
        broker.register(name, record(ID))
        broker.register(name, record(ID, optional))
        assert (broker.register(name, schema) != 409) == (name in accepted), name


def test_a_config_without_a_level_follows_the_registrys_and_suits_karapace(broker):
    assert broker.ask("PUT", "/config/a", {"normalize": True}) == {"normalize": True}
    assert "compatibilityLevel" in json.loads(broker.log[0][1])
    broker.ask("PUT", "/config", {"compatibility": "FULL"})
    assert broker.get("/config/a") == {"compatibilityLevel": "FULL", "normalize": True}


def test_deletion_keeps_the_id_until_it_is_permanent_and_never_reuses_it(broker):
    broker.register("a", record(ID))
    broker.ask("PUT", "/config/a", {"compatibility": "FULL"})
    assert broker.ask("DELETE", "/subjects/a") == [1]
    assert broker.ask("DELETE", "/subjects/a") == 40404
    assert (broker.get("/subjects"), broker.get("/subjects?deleted=true")) == ([], ["a"])
    assert broker.get("/config/a") == 40408
    assert broker.get("/schemas/ids/1")["id"] == 1
    assert broker.register("a", record(ID)) == (1, 2)
    assert broker.ask("DELETE", "/subjects/a/versions/latest") == 2
    assert broker.ask("DELETE", "/subjects/a/versions/2") == 40406
    assert broker.ask("DELETE", "/subjects/a?permanent=true") == [1, 2]
    assert broker.get("/schemas/ids/1") == 40403
    assert broker.register("a", '"int"') == (2, 1)


def test_a_reference_outlasts_the_schemas_that_use_it(broker):
    schema = record({"name": "to", "type": "Address"})
    references = [{"name": "Address", "subject": "address", "version": -1}]
    assert broker.register("a", schema, references=references) == 42201
    broker.register("address", record(NOTE, name="Address"))
    assert broker.register("a", schema, references=references) == (2, 1)
    assert broker.get("/schemas/ids/2")["references"][0]["version"] == 1
    assert broker.get("/subjects/address/versions/1/referencedby") == [2]
    assert broker.ask("DELETE", "/subjects/address") == 42206
    broker.ask("DELETE", "/subjects/a")
    assert broker.ask("DELETE", "/subjects/address") == [1]
    assert broker.ask("DELETE", "/subjects/address?permanent=true") == 42206


def test_metadata_and_rules_are_kept_and_a_serializer_still_finds_its_schema(broker):
    extras = {"metadata": {"properties": {"owner": "a b"}}, "ruleSet": {"domainRules": [{"x": 1}]}}
    assert broker.register("a", record(ID), **extras) == (1, 1)
    assert extras.items() <= broker.get("/schemas/ids/1").items()
    assert broker.register("a", record(ID), metadata=None, id=-1, version=0, later=1) == (1, 1)
    assert broker.register("a", None, metadata={"properties": {"owner": "c"}}) == (2, 2)
    assert broker.get("/subjects/a/metadata?key=owner&value=a%2520b")["version"] == 1


def test_only_normalize_ignores_the_order_of_keys(broker):
    one, other = '{"type":"object","title":"t"}', '{"title":"t","type":"object"}'
    broker.register("a", one, schemaType="JSON")
    body = {"schema": other, "schemaType": "JSON"}
    assert broker.ask("POST", "/subjects/a", body) == 40403
    assert broker.ask("POST", "/subjects/a?normalize=True", body)["id"] == 1
    broker.ask("PUT", "/config", {"normalize": True})
    assert broker.register("a", other, schemaType="JSON") == (1, 1)


def test_a_schema_is_found_in_the_form_of_another_registry(broker):
    stored = json.dumps(json.loads(record(ID)), sort_keys=True, indent=1)
    key = {"keytype": "SCHEMA", "subject": "a", "version": 3, "magic": 1}
    broker.log.append((json.dumps(key).encode(), json.dumps({"id": 9, "schema": stored}).encode()))
    assert broker.register("a", record(ID)) == (9, 3)


def test_an_import_keeps_ids_and_overwrites_none(broker):
    broker.ask("PUT", "/mode", {"mode": "IMPORT"})
    assert broker.register("a", '"int"') == 42205
    assert broker.register("a", '"int"', id=50, version=4) == (50, 4)
    assert broker.register("a", '"string"', id=40, version=2) == (40, 2)
    assert broker.register("b", '"int"', id=50) == (50, 1)
    assert broker.register("c", '"long"', id=50) == 42205
    assert broker.register("a", '"long"', id=60, version=4) == 42205
    broker.ask("PUT", "/mode", {"mode": "READONLY"})
    assert broker.register("a", '"int"') == (50, 4)
    assert broker.register("a", '"long"') == broker.ask("DELETE", "/subjects/a") == 42205
    broker.ask("PUT", "/mode/a", {"mode": "READWRITE"})
    assert broker.register("a", '"long"') == (51, 5)


def test_an_import_leaves_ids_for_other_subjects(broker):
    broker.ask("PUT", "/mode/a", {"mode": "IMPORT"})
    assert broker.register("a", '"int"', id=2**31 - 1) == 42205
    assert "up to 2,100,000,000" in broker.message
    assert broker.register("a", '"int"', id=2_100_000_000) == (2_100_000_000, 1)
    assert broker.register("b", '"long"') == (2_100_000_001, 1)
    assert broker.register("a", '"long"', id=2_100_000_001) == (2_100_000_001, 2)


@pytest.mark.parametrize("path", ["subjects/a", "compatibility/subjects/a/versions"])
def test_a_bare_schema_as_the_body_is_refused_with_the_form_to_use(broker, path):
    broker.register("a", record(ID))
    for target in ("/subjects/a/versions", f"/{path}"):
        assert broker.ask("POST", target, record(ID).encode()) == 42201
        assert '{"schema": "' in broker.message


def test_the_format_resolved_includes_the_references_that_the_user_may_read(broker):
    broker.register("address", record(NOTE, name="Address"))
    fields = [{"name": one, "type": "Address"} for one in ("to", "sender")]
    references = [{"name": "Address", "subject": "address", "version": 1}]
    broker.register("a", record(*fields), references=references)
    fields[0]["type"] = json.loads(record(NOTE, name="Address"))
    assert broker.get("/schemas/ids/2/schema?format=resolved") == json.loads(record(*fields))
    broker.hidden = {"address"}
    assert broker.get("/subjects/a/versions/1?format=resolved") == 40301
    assert broker.get("/subjects/a/versions/1")["id"] == 2


def test_a_registration_that_loses_a_race_is_decided_again(broker):
    other = Broker(broker.log)

    def interfere(call):
        if isinstance(call, messages.AppendSchemas):
            other.register("a", '"string"')

    broker.before_call = interfere
    assert broker.register("a", '"int"') == 409
    assert broker.register("b", '"int"') == (2, 1)


def test_another_log_is_served_only_when_it_is_complete(broker):
    for number in range(5):
        broker.register(f"s{number}", record(name=f"R{number}"))
    broker.log_id, seen = b"after a failover", []
    state_of = broker.registry._replica
    broker.before_call = lambda call: seen.append(len(state_of.state.subjects))
    assert len(broker.get("/subjects")) == 5
    assert set(seen) == {5}
    broker.log, broker.log_id = [], b""
    assert broker.get("/schemas/ids/1") == 40403


def test_known_ids_are_served_while_the_topic_has_no_leader(broker):
    broker.register("a", '"int"')
    broker.has_leader = False
    assert broker.get("/schemas/ids/1")["id"] == 1
    assert broker.get("/schemas/ids/2") == broker.get("/subjects") == 503


def test_a_user_learns_nothing_of_a_subject_without_its_right(broker):
    broker.register("secret", '"int"')
    broker.register("open", '"int"')
    broker.register("secret2", record(ID))
    broker.configure("detour", alias="secret")
    broker.hidden = {"secret", "secret2"}
    assert broker.get("/subjects") == broker.get("/schemas/ids/1/subjects") == ["open"]
    assert [one["subject"] for one in broker.get("/schemas")] == ["open"]
    assert broker.get("/schemas/ids/2") == 40301
    assert "secret" not in broker.message
    references = [{"name": "Order", "subject": "secret2", "version": 1}]
    assert broker.register("new", '["null","Order"]', references=references) == 40301
    assert broker.get("/subjects/detour/versions/1") == 40301


def test_no_message_names_the_fields_of_a_hidden_reference(broker):
    broker.register("secret", record({"name": "salary", "type": "int"}, name="Pay"))
    broker.register("open", record({"name": "pay", "type": "Pay"}), **uses("Pay", "secret"))
    broker.ask("PUT", "/config", {"compatibility": "FULL"})
    probe = record({"name": "pay", "type": json.loads(record(name="Pay"))})
    assert (broker.register("open", probe), "salary" in broker.message) == (409, True)
    broker.hidden = {"secret"}
    assert (broker.register("open", probe), "salary" in broker.message) == (409, False)
    assert broker.register("mine", '["null","Pay"]', **uses("Order", "open")) == 40301
    assert "secret" not in broker.message


@pytest.mark.parametrize(
    "request_line",
    [
        "GET /subjects/a/versions",
        "GET /subjects/a/versions/1",
        "GET /subjects/a/versions/1/schema",
        "GET /subjects/a/versions/1/referencedby",
        "GET /subjects/a/metadata",
        "GET /schemas/guids/{guid}",
        "GET /schemas/guids/{guid}/ids",
        "GET /schemas/ids/1/versions",
        "GET /config/a?defaultToGlobal=true",
        "GET /mode/a?defaultToGlobal=true",
        "POST /subjects/a",
        "POST /subjects/a/versions",
        "POST /compatibility/subjects/a/versions",
        "PUT /config/a",
        "DELETE /subjects/a",
        "DELETE /subjects/a/versions/1",
    ],
)
def test_each_request_for_a_subject_needs_a_right(broker, request_line):
    body = {"schema": '"int"', "compatibility": "FULL"}
    registered = broker.ask("POST", "/subjects/a/versions", body)
    broker.hidden = {"a"}
    assert broker.ask(*request_line.format(**registered).split(), body) == 40301


def test_the_parameters_of_lists_are_used(broker):
    broker.register("a", record(ID), ruleSet={"domainRules": [{"name": "r", "type": "CEL"}]})
    broker.register(":.eu:a", '"int"')
    broker.register("b", '["null","Order"]', **uses("Order", "a"))
    broker.ask("DELETE", "/subjects/b")
    assert broker.get("/subjects/b/versions?deleted=true&deletedAsNegative=true") == [-1]
    assert broker.get("/subjects/a/versions/1/referencedby") == []
    assert broker.get("/subjects/a/versions/1/referencedby?deleted=true") == [3]
    assert [one["subject"] for one in broker.get("/schemas?ruleType=CEL")] == ["a"]
    assert broker.get("/contexts?contextPrefix=.e") == [".eu"]
    assert broker.get("/subjects?subjectPrefix=:*:a") == [":.eu:a", "a"]
    assert broker.get("/subjects?subjectPrefix=:.:") == ["a"]


def test_the_version_minus_one_makes_a_schema_the_latest(broker):
    broker.register("a", '"string"')
    broker.register("a", '"bytes"')
    assert [broker.register("a", '"string"', version=-1) for _ in range(2)] == [(1, 3)] * 2


def test_the_node_serves_only_queries_that_change_nothing_and_decides_quickly():
    assert is_simple_lookup("GET", "/schemas/ids/1", b"fetchMaxId=false&subject=orders-value")
    for query in (b"format=serialized", b"subject=:.sales:a", b"subject=false&" * 500 + b"!"):
        assert not is_simple_lookup("GET", "/schemas/ids/1", query)


def test_the_node_finds_a_known_schema_as_the_web_process_does():
    broker, spaced = Broker(), json.dumps(json.loads(record(ID)), indent=2)
    for schema in (record(ID), record()):
        broker.register("a", schema)

    def by_node(path, may=lambda *_: True, **body):
        state = broker.registry._replica.state
        found = simple_lookup_response(state, path, json.dumps(body).encode(), may)
        assert found is None or json.loads(found) == broker.ask("POST", path, body)
        return found and json.loads(found)["version"]

    for path, right in (("/subjects/a", "READ"), ("/subjects/a/versions", "WRITE")):
        assert by_node(path, schema=spaced, references=[], schemaType="AVRO") == 1
        assert by_node(path, lambda one, _, right=right: one.name != right, schema=spaced) is None
        for other in ({"schemaType": "JSON"}, {"version": 2}, {"metadata": {"tags": {}}}):
            assert by_node(path, schema=spaced, **other) is None
        assert by_node(path, schema=record(NOTE)) is by_node(path, schema=[1]) is None
    broker.ask("DELETE", "/subjects/a/versions/1")
    assert by_node("/subjects/a/versions", schema=spaced) is None
