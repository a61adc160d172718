"""A broker that has missed a change serves its registry, or else reports that it does not serve."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.http.gateway.gateway import Gateway
from tests.support.broker.doubting_broker import PATIENCE_SECONDS, doubting_broker
from tests.support.virtual_time import on_virtual_time


class GatewayOf(Gateway):
    """Has only the parts that decide whether a request is served."""

    def __init__(self, broker, schemas_topic):
        settings = SimpleNamespace(web=SimpleNamespace(schemas_topic=schemas_topic))
        services = SimpleNamespace(confirmation=broker.confirmation, metadata=broker.metadata)
        self.parts = SimpleNamespace(
            confirmation=broker.confirmation, services=services, settings=settings
        )

    broker = property(lambda self: self.parts)


@pytest.mark.parametrize(("schemas_topic", "is_served"), [("pair", True), ("unknown", False)])
@on_virtual_time
async def test_the_registry_needs_only_its_topic_and_the_probe_fails_if_nothing_is_served(
    schemas_topic, is_served
):
    async with doubting_broker() as broker:
        gateway = GatewayOf(broker, schemas_topic)
        broker.cluster.topic("missed", (2,))
        await asyncio.sleep(PATIENCE_SECONDS + 2)
        assert not await gateway.is_current()
        assert await gateway.is_current(for_registry=True) == is_served
        assert (not [*gateway.not_serving_reasons()]) == is_served
