"""Cordoned log directories, which keep their replicas and receive no new ones (KIP-1066). Pure.

A broker's own run-time setting `cordoned.log.dirs` lists their paths. The setting needs
`metadata.version` 31 (metadata/rules.py), so decisions below that version are not affected.

The controller matches the setting against the paths in the broker's registration. A registration
from below version 30 has no paths. The broker also enforces the setting itself, even if the
controller has chosen a cordoned directory for a new replica.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from controller.metadata.state import BROKER, BrokerRegistration, ClusterState
from ottla.core.configs.broker_configs import ALL_DIRECTORIES, CORDONED_LOG_DIRS, cordoned_paths
from ottla.core.configs.config_spec import shown, split_list
from ottla.core.health.steps import Step, command_step
from ottla.core.identifiers import Uuid


def cordon_setting(state: ClusterState, broker_id: int) -> str:
    """Return a broker's value of `cordoned.log.dirs`."""
    return state.configs.get((BROKER, str(broker_id)), {}).get(CORDONED_LOG_DIRS.name, "")


def cordoned_directories(state: ClusterState, broker_id: int) -> frozenset[Uuid]:
    """Return the ids of a broker's cordoned directories."""
    value, broker = cordon_setting(state, broker_id), state.brokers.get(broker_id)
    if not value or broker is None:
        return frozenset()
    if len(broker.mounts) != len(broker.directory_ids):  # the paths are unknown
        entries = split_list(value)
        are_all = ALL_DIRECTORIES in entries or len(entries) >= len(broker.directory_ids)
        return frozenset(broker.directory_ids if are_all else ())
    cordoned = cordoned_paths(value, (mount.path for mount in broker.mounts))
    pairs = zip(broker.directory_ids, broker.mounts, strict=True)
    return frozenset(directory_id for directory_id, mount in pairs if mount.path in cordoned)


def is_cordoned(state: ClusterState, broker_id: int) -> bool:
    """Return whether all online directories of a broker are cordoned."""
    cordoned = cordoned_directories(state, broker_id)
    return bool(cordoned) and cordoned.issuperset(state.brokers[broker_id].directory_ids)


def cordoned_brokers(state: ClusterState) -> frozenset[int]:
    return frozenset(broker_id for broker_id in state.brokers if is_cordoned(state, broker_id))


def uncordon_step(broker_id: int) -> Step:
    """Return the advice to an operator that lets a broker receive replicas again."""
    words = ("config", "unset", CORDONED_LOG_DIRS.name, "--broker", broker_id)
    return command_step(f"uncordon broker {broker_id} with {{}}", *words)


def cordoned_broker_fault(state: ClusterState, added_ids: Iterable[int]) -> str | None:
    """Return why one of these brokers cannot receive a new replica, or None if all can."""
    for broker_id in added_ids:
        if is_cordoned(state, broker_id):
            return (
                f"all log directories of broker {broker_id} are cordoned; choose another broker, "
                f"or {uncordon_step(broker_id).text}"
            )
    return None


def cordon_setting_fault(
    broker: BrokerRegistration, before: Mapping[str, str], after: Mapping[str, str]
) -> str | None:
    """Return a message if a change of a broker's settings cordons an unknown path, or else None.

    Only new entries are checked. The entry of a retired disk must not block later changes.
    """
    name, paths = CORDONED_LOG_DIRS.name, [mount.path for mount in broker.mounts]
    for entry in split_list(after.get(name, "")) if paths else ():
        if entry not in split_list(before.get(name, "")) and not cordoned_paths(entry, paths):
            return (
                f"Invalid value {shown(after[name])} for configuration {name}: {shown(entry)} is "
                f"not an online log directory of broker {broker.broker_id}; allowed is '*', or a "
                f"list of {', '.join(paths)}"
            )
    return None
