"""The ids of the brokers that `ottla-server --brokers` runs on one machine. Pure.

The first broker has the node's id, and each further one adds `BROKER_ID_STEP`: node 2 runs the
brokers 2, 1002, 2002 and so on.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

BROKER_ID_STEP: Final = 1_000


def broker_ids(node_id: int, brokers: int) -> range:
    """Return the ids of a node's brokers. The first broker is the node itself."""
    return range(node_id, node_id + brokers * BROKER_ID_STEP, BROKER_ID_STEP)


def node_ids_that_stop_together(node_id: int, hosts: Mapping[int, str]) -> set[int]:
    """Return a node and the brokers that stop with it. `hosts` has the host of each broker.

    Sharing a host is not enough, because the nodes of `ottla up` share a host but stop separately.
    The ids must also differ by a multiple of `BROKER_ID_STEP`.
    """
    on_host = (other for other, host in hosts.items() if host == hosts.get(node_id))
    return {node_id, *(other for other in on_host if (other - node_id) % BROKER_ID_STEP == 0)}
