"""Describes and finalizes the levels of metadata.version (KIP-584).

A *level* is a value of the feature `metadata.version`. Each node supports a range of levels. The
cluster uses the *finalized* level, which an operator raises after an upgrade.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import SOFTWARE_NAME, SOFTWARE_VERSION, Connection
from ottla.client.errors import check_code
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.protocol.messages.update_features_request import (
    FeatureUpdateKey,
    UpdateFeaturesRequest,
)
from ottla.protocol.messages.update_features_response import UpdateFeaturesResponse

METADATA_VERSION: Final = "metadata.version"


@dataclass(frozen=True, slots=True)
class BrokerLevels:
    """The software version of one broker, its supported levels, and the finalized level.

    `version` is None if the broker does not report it.
    """

    version: str | None
    level_min: int
    level_max: int
    finalized: int


@dataclass(frozen=True, slots=True)
class NodeLevels:
    """The software version and the levels of a controller that is not a broker."""

    version: str
    level_min: int
    level_max: int


def describe_levels(cluster: Cluster) -> Mapping[int, BrokerLevels]:
    """Return the levels of every running broker, by broker id."""

    def attempt() -> dict[int, BrokerLevels]:
        # After a failure, ask all brokers again: a broker that has stopped is absent from the new
        # metadata.
        cluster.metadata([])
        return {
            broker_id: _fetch_broker_levels(cluster.connection(broker_id), broker_id)
            for broker_id in sorted(cluster.brokers)
        }

    return cluster.retry("describing the features of the brokers", attempt)


def finalized_level(cluster: Cluster) -> int:
    """Return the cluster's metadata.version, or 0 if it has none."""
    request = ApiVersionsRequest(SOFTWARE_NAME, SOFTWARE_VERSION)
    response = cluster.retry(
        "describing the features of the cluster",
        lambda: cluster.ask(ApiKey.API_VERSIONS, request, ApiVersionsResponse),
    )
    finalized = {feature.name: feature.max_version_level for feature in response.finalized_features}
    return finalized.get(METADATA_VERSION, 0)


def _fetch_broker_levels(connection: Connection, broker_id: int) -> BrokerLevels:
    request = ApiVersionsRequest(SOFTWARE_NAME, SOFTWARE_VERSION)
    response = connection.request(ApiKey.API_VERSIONS, request, ApiVersionsResponse)
    check_code(response.error_code, f"the features of broker {broker_id}")
    supported = {feature.name: feature for feature in response.supported_features}[METADATA_VERSION]
    finalized = {feature.name: feature.max_version_level for feature in response.finalized_features}
    return BrokerLevels(
        _fetch_broker_version(connection, broker_id),
        supported.min_version,
        supported.max_version,
        finalized[METADATA_VERSION],
    )


def _fetch_broker_version(connection: Connection, broker_id: int) -> str | None:
    """Return the broker's software version, which it reports as a setting, or None."""
    resource = DescribeConfigsResource(ResourceKind.BROKER, str(broker_id), ["ottla.version"])
    response = connection.request(
        ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest([resource]), DescribeConfigsResponse
    )
    return next((entry.value for result in response.results for entry in result.configs), None)


def describe_controller_levels(
    cluster: Cluster, node_ids: Iterable[int]
) -> Mapping[int, NodeLevels]:
    """Return the levels of controllers, which brokers learn from the active controller."""
    controller_ids = list(node_ids)

    def attempt() -> dict[int, NodeLevels]:
        levels: dict[int, NodeLevels] = {}
        cluster.metadata([])
        for broker_id in sorted(cluster.brokers):
            missing = [node_id for node_id in controller_ids if node_id not in levels]
            if not missing:
                break
            levels |= _fetch_controller_levels(cluster.connection(broker_id), missing)
        return levels

    return cluster.retry("describing the levels of the controllers", attempt)


def _fetch_controller_levels(connection: Connection, node_ids: list[int]) -> dict[int, NodeLevels]:
    """Ask one broker for the levels of controllers, which it reports as their settings."""
    resources = [DescribeConfigsResource(ResourceKind.BROKER, str(node_id)) for node_id in node_ids]
    response = connection.request(
        ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest(resources), DescribeConfigsResponse
    )
    levels = {}
    for result in response.results:
        if result.error_code == ErrorCode.INVALID_REQUEST:
            continue  # the broker does not know this controller
        check_code(result.error_code, f"controller {result.resource_name}", result.error_message)
        entries = {entry.name: entry.value or "" for entry in result.configs}
        levels[int(result.resource_name)] = NodeLevels(
            entries["ottla.version"],
            int(entries["ottla.level.min"]),
            int(entries["ottla.level.max"]),
        )
    return levels


def finalize_level(cluster: Cluster, level: int, timeout_ms: int, *, validate_only: bool) -> None:
    """Raise metadata.version to `level`. INVALID_UPDATE_VERSION names the nodes that do not support
    it."""

    def attempt() -> None:
        request = UpdateFeaturesRequest(
            timeout_ms, [FeatureUpdateKey(METADATA_VERSION, level)], validate_only
        )
        response = cluster.ask(ApiKey.UPDATE_FEATURES, request, UpdateFeaturesResponse)
        check_code(response.error_code, METADATA_VERSION, response.error_message)

    cluster.retry(f"finalizing {METADATA_VERSION} {level}", attempt)
