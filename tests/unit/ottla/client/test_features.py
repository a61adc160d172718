from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from ottla.client.administration import features
from ottla.client.administration.features import BrokerLevels, NodeLevels
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import ConnectionLostError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import api_versions_response as versions
from ottla.protocol.messages import describe_configs_response as settings
from ottla.protocol.messages.update_features_response import UpdateFeaturesResponse
from tests.support.client.scripted_cluster import ScriptedCluster

VERSIONS = {1: "0.2.0", 2: None}


class Brokers(ScriptedCluster):
    """Broker 2 runs the first release. Broker 3 has stopped, which the cluster notices late."""

    def __init__(self) -> None:
        super().__init__()
        self.brokers: dict[int, object] = {}
        self.known = [{1, 2, 3}, {1, 2}]

    def metadata(self, topics: list[str]) -> None:
        self.brokers = dict.fromkeys(self.known.pop(0))

    def connection(self, broker_id: int) -> Any:
        if broker_id == 3:
            raise ConnectionLostError("connection refused")

        def request(key: ApiKey, message: Any, kind: object) -> object:
            version = VERSIONS[broker_id]
            if key is ApiKey.DESCRIBE_CONFIGS:
                assert message.resources[0].resource_name == str(broker_id)
                entry = settings.DescribeConfigsResourceResult("ottla.version", version)
                result = settings.DescribeConfigsResult(configs=[entry] if version else [])
                return settings.DescribeConfigsResponse(results=[result])
            top = 26 if version else 25
            return versions.ApiVersionsResponse(
                supported_features=[versions.SupportedFeatureKey("metadata.version", 7, top)],
                finalized_features=[versions.FinalizedFeatureKey("metadata.version", 25, 25)],
            )

        return SimpleNamespace(request=request)


def test_the_levels_of_the_brokers_that_run_are_described() -> None:
    assert features.describe_levels(cast(Cluster, Brokers())) == {
        1: BrokerLevels("0.2.0", 7, 26, 25),
        2: BrokerLevels(None, 7, 25, 25),
    }


class OneOfBoth(Brokers):
    """Broker 1 runs the first release, and broker 2 knows controller 8, but not 9."""

    def __init__(self) -> None:
        super().__init__()
        self.known = [{1, 2}]

    def connection(self, broker_id: int) -> Any:
        def request(key: ApiKey, message: Any, kind: object) -> object:
            results = []
            for resource in message.resources:
                known = (broker_id, resource.resource_name) == (2, "8")
                values = {"version": "0.2.0", "level.min": "7", "level.max": "26"} if known else {}
                results.append(
                    settings.DescribeConfigsResult(
                        error_code=0 if known else int(ErrorCode.INVALID_REQUEST),
                        resource_name=resource.resource_name,
                        configs=[
                            settings.DescribeConfigsResourceResult(f"ottla.{name}", value)
                            for name, value in values.items()
                        ],
                    )
                )
            return settings.DescribeConfigsResponse(results=results)

        return SimpleNamespace(request=request)


def test_the_levels_of_controllers_are_described_by_a_broker_that_knows_them() -> None:
    found = features.describe_controller_levels(cast(Cluster, OneOfBoth()), [8, 9])
    assert found == {8: NodeLevels("0.2.0", 7, 26)}


def test_the_refusal_of_a_level_is_reported() -> None:
    refusal = UpdateFeaturesResponse(
        error_code=int(ErrorCode.INVALID_UPDATE_VERSION), error_message="nodes [2] are stopped"
    )
    cluster = ScriptedCluster(refusal, losses=1)
    with pytest.raises(ProtocolError, match=r"nodes \[2\] are stopped"):
        features.finalize_level(cast(Cluster, cluster), 26, 1_000, validate_only=True)
    for request in cluster.asked:
        assert request.validate_only
        (update,) = request.feature_updates
        assert (update.feature, update.max_version_level) == ("metadata.version", 26)
