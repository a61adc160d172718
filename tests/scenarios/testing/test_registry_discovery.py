"""Clients find the schema registry after a reset or a kill and with a login, or learn why not."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from ottla.app import App, Avro
from ottla.cli.main import run as run_command
from ottla.client import Admin, Producer
from ottla.client.administration.registry_address import NoRegistryError, find_registry
from ottla.client.security import Security
from ottla.core.errors import ConfigError
from ottla.testing import Cluster
from tests.support.app.registry_app import Order, checker, subjects_after_a_run


@pytest.fixture(autouse=True)
def no_chosen_registry(monkeypatch):
    monkeypatch.delenv("OTTLA_SCHEMA_REGISTRY", raising=False)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3) as running:
        yield running
        for node_id in running.node_ids:
            assert "Traceback" not in running.log(node_id)


def test_reset_clears_the_registry_of_every_broker_unless_its_topic_is_kept(cluster) -> None:
    def registries():
        return [
            SchemaRegistryClient({"url": f"http://{cluster.http_address(node_id)}"})
            for node_id in cluster.node_ids
        ]

    for kind in ("int", "string", "bytes"):
        first = registries()[0]
        assert first.register_schema("kept", Schema(f'"{kind}"', "AVRO")) == 1
        first.set_compatibility(level="NONE")
        cluster.reset(keep_topics=["_schemas"])
        assert {one.get_schema(1).schema_str for one in registries()} == {f'"{kind}"'}
        cluster.reset()
        for one in registries():
            assert (one.get_subjects(), one.get_compatibility()) == ([], "BACKWARD")


def test_an_app_changes_to_the_registry_of_another_broker(cluster: Cluster) -> None:
    app = App("sender", bootstrap=cluster.bootstrap)
    before, after = cluster.fresh_topic(), cluster.fresh_topic()
    app.send_sync(before, Order(1), format=Avro())
    (used,) = (n for n in cluster.node_ids if app._registry._url.endswith(cluster.http_address(n)))
    cluster.kill(used)
    app.send_sync(after, Order(2), format=Avro())
    app.connect(None)
    assert f"{after}-value" in SchemaRegistryClient(cluster.schema_registry_config).get_subjects()


def test_an_app_logs_in_to_the_registry_of_a_secure_cluster() -> None:
    with Cluster(1, secure=True, settings={"http.base.path": "/kafka"}) as cluster:
        assert subjects_after_a_run(checker(), cluster) == ["checked-value", "orders-value"]
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_password("nobody", "has no rights")
        nobody = Security(user="nobody", password="has no rights", tls=cluster.security.tls)
        with Admin(cluster.bootstrap, security=nobody) as admin:
            found = find_registry(admin.cluster)
        assert (found.url, found.needs_login) == (f"http://{cluster.http_address(1)}/kafka", True)
        settings = json.loads((cluster.directory / "clients" / "registry.json").read_text())
        assert (
            settings["url"] == cluster.schema_registry_url == f"https://{cluster.http_address(1)}"
        )
        assert "orders-value" in SchemaRegistryClient(settings).get_subjects()


def test_a_cluster_without_a_registry_names_the_setting(capsysbinary) -> None:
    cause = "http.api.enable is false"
    with Cluster(1, settings={"http.api.enable": False}) as cluster:
        with Admin(cluster.bootstrap) as admin, pytest.raises(NoRegistryError, match=cause):
            find_registry(admin.cluster)
        with pytest.raises(ConfigError, match=f"is missing.*{cause}"), checker().on(cluster):
            pass
        topic = cluster.fresh_topic()
        with Producer(cluster.bootstrap) as producer:
            producer.send(topic, b"\0\0\0\0\7\2")
        consume = ["--bootstrap", cluster.bootstrap, "consume", topic, "--to-end"]
        capsysbinary.readouterr()
        assert run_command(consume) == run_command([*consume, "--decode"]) == 0
        output, errors = capsysbinary.readouterr()
        assert output == b"\0\0\0\0\7\2\n00 00 00 00 07 02\n"
        assert b"use --schema FILE or --registry URL" in errors
