from __future__ import annotations

from typing import Any

from broker.api.handlers import describe_cluster
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.describe_cluster_response import DescribeClusterResponse
from tests.support.broker.fake_broker import FakeBroker


def call(fake_broker: FakeBroker, version: int = 2, **fields: Any) -> DescribeClusterResponse:
    reply = describe_cluster.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.DESCRIBE_CLUSTER, version),
        DescribeClusterRequest(**fields),
    )
    return DescribeClusterResponse.decode(reply.encode(version), version)


def test_the_cluster_its_controller_and_its_live_brokers(fake_broker: FakeBroker) -> None:
    fake_broker.state.brokers[2].fenced = True
    for version in range(3):
        response = call(fake_broker, version)
        assert (response.error_code, response.controller_id) == (0, 1)
        assert response.cluster_id == fake_broker.services.cluster_id
        assert [(b.broker_id, b.host, b.port, b.rack) for b in response.brokers] == [
            (1, "host1", 9001, "rack1"),
            (3, "host3", 9003, "rack3"),
        ]


def test_fenced_brokers_on_demand(fake_broker: FakeBroker) -> None:
    fake_broker.state.brokers[2].fenced = True
    brokers = call(fake_broker, include_fenced_brokers=True).brokers
    assert [(b.broker_id, b.is_fenced) for b in brokers] == [(1, False), (2, True), (3, False)]


def test_a_broker_does_not_tell_of_controllers(fake_broker: FakeBroker) -> None:
    refused = call(fake_broker, endpoint_type=2)
    assert refused.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE
    assert refused.endpoint_type == 1  # a broker's, as from Kafka
    assert call(fake_broker, endpoint_type=7).error_code == ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
