"""`ottla produce` and `ottla consume` with a topic whose subject has a schema."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator

import pytest

from ottla.cli.records import cluster_watch, plain_json
from ottla.cli.records.cluster_watch import ClusterWatch
from ottla.cli.records.schema_source import TopicDecoders
from ottla.client import Admin
from ottla.client.settings.target import find_target
from ottla.testing import Cluster
from tests.support.client.command_line import Outcome, run_in_process

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1) as cluster:
        yield cluster


def ottla(cluster: Cluster, line: str, given: str = "", code: int = 0) -> Outcome:
    return run_in_process(*line.split(), "-b", cluster.bootstrap, stdin=given.encode(), code=code)


@pytest.fixture
def topic(cluster: Cluster) -> str:
    name = cluster.fresh_topic(partitions=1)
    ottla(cluster, f"schema register {name}-value -", json.dumps(ORDER))
    return name


def test_an_array_is_encoded_with_keys_from_a_field(cluster, topic):
    ottla(cluster, f"schema register {topic}-key - --type avro", '"long"')
    line = f"produce {topic} --array --encode --key-field id --key-subject {topic}-key"
    assert ottla(cluster, line, '[\n{"id": 9007199254740993},\n{"id": 2}]').errors == ""
    printed = ottla(cluster, f"consume {topic} --to-end --decode --key").text.replace(" ", "")
    assert printed == '9007199254740993\t{"id":9007199254740993}\n2\t{"id":2}\n'


def test_plain_json_causes_one_warning_if_the_subject_has_a_schema(cluster, topic, monkeypatch):
    monkeypatch.setattr(plain_json, "LOOKUP_SECONDS", 60)
    assert ottla(cluster, f"produce {topic}", '{"id": 1}\n{"id": 2}').errors.count("--encode") == 1
    assert ottla(cluster, f"produce {topic}", "[INFO] text").errors == ""
    assert ottla(cluster, f"produce {cluster.fresh_topic()}", '{"id": 1}').errors == ""
    ottla(cluster, f"schema delete {topic}-value --execute")
    assert ottla(cluster, f"produce {topic}", '{"id": 1}').errors == ""


@pytest.mark.parametrize("is_listening", [False, True])
def test_a_registry_that_does_not_respond_causes_no_warning(
    cluster, topic, monkeypatch, is_listening
):
    with socket.socket() as registry:
        registry.bind(("127.0.0.1", 0))
        if is_listening:
            registry.listen()
        monkeypatch.setenv("OTTLA_SCHEMA_REGISTRY", f"http://127.0.0.1:{registry.getsockname()[1]}")
        done = ottla(cluster, f"produce {topic}", '{"id": 1}')
    assert (done.errors, len(cluster.records(topic))) == ("", 1)


@pytest.fixture
def replace_cluster(monkeypatch):
    """Make the cluster report another id after the first that each watch has seen."""
    ids = iter(["old"])
    monkeypatch.setattr(ClusterWatch, "_fetch_cluster_id", lambda self: next(ids, "new"))
    monkeypatch.setattr(cluster_watch, "_CHECK_INTERVAL_MS", 0)


def test_produce_writes_no_schema_id_of_a_replaced_cluster(cluster, topic, replace_cluster):
    done = ottla(cluster, f"produce {topic} --encode", '{"id": 1}', code=1)
    assert "a new cluster has replaced" in done.errors
    assert cluster.records(topic) == []


def test_consume_drops_the_schemas_of_a_replaced_cluster(cluster, topic, replace_cluster):
    with Admin(cluster.bootstrap) as admin:
        decoders = TopicDecoders(admin.cluster, find_target(cluster.bootstrap), None, "")
        first = decoders(topic)
        assert first.versions()
        assert first is not decoders(topic) is decoders(topic)
