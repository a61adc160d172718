"""Karapace and Ottla take turns on one topic `_schemas`."""

import json

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.karapace import karapace
from tests.support.http.numbered_schemas import avro, register
from tests.support.http.web import ok
from tests.support.waiting import wait_until


def fill(http, name, number):
    """All formats, a reference, both kinds of deletion, and a config."""

    def add(subject, kind, text, **more):
        body = {"schemaType": kind, "schema": text, **more}
        ok(http.post(f"/subjects/{name}-{subject}/versions", json=body))

    wait_until(lambda: register(http, f"{name}-first", number).is_success)
    ok(http.put(f"/config/{name}-first", json={"compatibility": "NONE"}))
    for step, subject in enumerate(("first", "first", "soft", "hard"), 1):
        add(subject, "AVRO", json.dumps(avro(number + step)))
    add("json", "JSON", json.dumps({"type": "object", "title": f"{name} é"}))
    add("part", "PROTOBUF", f'syntax = "proto3";\nmessage {name} {{ int32 a = 1; }}\n')
    whole = f'syntax = "proto3";\nimport "p.proto";\nmessage Whole {{ {name} part = 1; }}\n'
    reference = {"name": "p.proto", "subject": f"{name}-part", "version": 1}
    add("whole", "PROTOBUF", whole, references=[reference])
    for path in ("first/versions/2", "soft", "hard", "hard?permanent=true"):
        ok(http.delete(f"/subjects/{name}-{path}"))


def contents(http):
    found = {}
    for subject in ok(http.get("/subjects")):
        config = ok(http.get(f"/config/{subject}?defaultToGlobal=true"))["compatibilityLevel"]
        for number in ok(http.get(f"/subjects/{subject}/versions")):
            one = ok(http.get(f"/subjects/{subject}/versions/{number}"))
            text = ok(http.get(f"/schemas/ids/{one['id']}"))["schema"]
            kind = one.get("schemaType", "AVRO")
            schema = text.split() if kind == "PROTOBUF" else json.loads(text)
            found[subject, number] = (one["id"], kind, schema, one.get("references") or [], config)
    return found


def test_each_serves_what_the_other_wrote_with_the_same_ids(tmp_path):
    with Cluster(brokers=1) as cluster, web.client(cluster) as ottla:
        with karapace(cluster, tmp_path) as other:
            fill(other, "Theirs", 0)
            theirs = contents(other)
            assert len(theirs) == 5
            assert contents(ottla) == theirs
            assert "group 'schema-registry'" in register(ottla, "early", 99).json()["message"]
        fill(ottla, "Ours", 10)
        # Karapace has sorted the keys of this schema. A serializer registers it as it wrote it.
        assert ok(register(ottla, "Theirs-first", 0))["id"] == theirs["Theirs-first", 1][0]
        both = contents(ottla)
        assert both.items() >= theirs.items()
        assert len({schema_id for schema_id, *_ in both.values()}) == len(both) == 10
        with karapace(cluster, tmp_path) as other:
            assert contents(other) == both
            wait_until(lambda: register(other, "last", 100).is_success)
            assert contents(ottla) == contents(other)
