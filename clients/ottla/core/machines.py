"""The ids of the brokers that `ottla-server --brokers` runs on one machine. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

ID_STEP: Final = 1_000


def broker_ids(node_id: int, brokers: int) -> range:
    """Return the ids of a node's brokers. The first broker is the node itself."""
    return range(node_id, node_id + brokers * ID_STEP, ID_STEP)


def machine_of_node(node_id: int, hosts: Mapping[int, str]) -> set[int]:
    """Return a node and the brokers that stop with it. `hosts` has the host of each broker.

    The host alone does not decide: the nodes of `ottla up` share one, and stop separately.
    """
    on_host = (other for other, host in hosts.items() if host == hosts.get(node_id))
    return {node_id, *(other for other in on_host if (other - node_id) % ID_STEP == 0)}
