"""The schema registry of a test cluster, and the apps that find it."""

from __future__ import annotations

from typing import Annotated

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from ottla.app import App, Avro, SendError
from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.app.registry_app import Order, checker, subjects_after_a_run


@pytest.fixture(autouse=True)
def no_chosen_registry(monkeypatch):
    monkeypatch.delenv("OTTLA_SCHEMA_REGISTRY", raising=False)


def test_an_app_finds_the_registry_and_forgets_its_ids_after_a_reset() -> None:
    with Cluster(1) as cluster:
        app = checker()
        assert subjects_after_a_run(app, cluster) == ["checked-value", "orders-value"]
        cluster.reset()
        registry = SchemaRegistryClient({"url": cluster.schema_registry_url})
        assert registry.get_subjects() == []
        assert registry.register_schema("other", Schema('"string"', "AVRO")) == 1
        assert subjects_after_a_run(app, cluster) == ["checked-value", "orders-value", "other"]
        check_that_failures_name_their_cause(cluster)


def check_that_failures_name_their_cause(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("strict", configs={"ottla.value.schema.validation": "id"})
    app = App("causes")

    @app.listener("bare", to="strict")
    def bare(order: Annotated[Order, Avro()]) -> Order:
        return order

    @app.listener("batched", batch=10)
    def batched(orders: list[Annotated[Order, Avro()]]) -> None:
        pass

    hint = "if the topic demands a schema, use a format"
    with app.on(cluster) as run:
        for topic in ("bare", "batched"):
            run.send(topic, b"\2", headers={"__value_schema_id": b"\0\0\0\0\2"})
            assert "is in the header" in run.dead_letter(topic, timeout=60).failure.message
        run.send("bare", Order(1), format=Avro())
        assert hint in run.dead_letter("bare", timeout=60).failure.message
        with pytest.raises(SendError, match=hint):
            run.send("strict", Order(1))
