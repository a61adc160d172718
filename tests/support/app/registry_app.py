"""An app that registers two schemas in the registry of its cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from confluent_kafka.schema_registry import SchemaRegistryClient

from ottla.app import App, Avro, JsonSchema
from ottla.testing import Cluster


@dataclass
class Order:
    id: int


def checker() -> App:
    app = App("checker")

    @app.listener("orders", to="checked")
    def check(order: Annotated[Order, Avro()]) -> Annotated[Order, JsonSchema()]:
        return order

    return app


def subjects_after_a_run(app: App, cluster: Cluster) -> list[str]:
    with app.on(cluster) as run:
        run.send("orders", Order(1), format=Avro())
        assert run.next("checked", timeout=60).value == Order(1)
    return sorted(SchemaRegistryClient(cluster.schema_registry_config).get_subjects())
