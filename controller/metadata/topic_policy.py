"""The *topic policy*: two cluster settings that limit how clients create and change topics. Pure.

The policy judges only values that change, so a topic that is older than the policy stays usable.
The controller applies the least replication factor to its default and to reassignments. The broker
applies the other rules (broker/api/configs/topic_policy.py), since it knows who sends a request.

The settings need `Level.TOPIC_POLICY`, so the policy changes no decision below that level.
"""

from __future__ import annotations

from controller.metadata.state import ALL_BROKERS, BROKER, ClusterState
from ottla.core.configs.broker_configs import POLICY_ADMIN_SETTINGS, POLICY_FACTOR_MIN
from ottla.core.configs.config_spec import ConfigSpec, split_list
from ottla.core.errors import ErrorCode, ProtocolError


def replication_factor_min(state: ClusterState) -> int:
    """Return the least replication factor that the policy allows, which is 1 without a policy."""
    return int(_value(state, POLICY_FACTOR_MIN))


def admin_only_settings(state: ClusterState) -> frozenset[str]:
    """Return the names of the topic settings that only an administrator may change."""
    return frozenset(split_list(_value(state, POLICY_ADMIN_SETTINGS)))


def check_replica_count(state: ClusterState, count: int, count_before: int | None = None) -> None:
    """Raise POLICY_VIOLATION if a partition would get fewer replicas than the policy allows.

    `count_before` is None for a new partition. A count that does not fall is always allowed.
    """
    factor_min = replication_factor_min(state)
    if count < factor_min and (count_before is None or count < count_before):
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"a replication factor of {count} is below the cluster's {POLICY_FACTOR_MIN.name}: "
            f"ask for at least {factor_min} replicas",
        )


def _value(state: ClusterState, config: ConfigSpec) -> str:
    return state.configs.get((BROKER, ALL_BROKERS), {}).get(config.name, config.default)
