"""Validates the `topics`, `port` and `http_port` arguments of a test cluster."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from ottla.client.model import NewTopic
from ottla.core.errors import ConfigError
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, NodePlan
from ottla.tools.local.ports import claim_ports, port_is_free

PORT_MAX: Final = 65_535
_PORT_OPTIONS_HINT: Final = "ottla_port in pytest's settings, Cluster(port=) or --port"


class FixedPorts:
    """The fixed ports of node 1. If a port is None, the nodes use free ports instead."""

    def __init__(self, port: int | None, http_port: int | None) -> None:
        self._port = port
        self._http_port = http_port

    def claim(self, brokers: int) -> None:
        """Reserve the ports of all nodes.

        Raises ConfigError if another program uses a port, since the code under test would then
        reach that program.
        """
        ports = [
            *_consecutive_ports(self._port, brokers),
            *_consecutive_ports(self._http_port, brokers),
        ]
        if len(set(ports)) < len(ports):
            raise ConfigError(f"the ports for clients and for HTTP must be {brokers} or more apart")
        for port in ports:
            if not port_is_free(port) or _localhost_responds(port):
                raise ConfigError(
                    f"the test cluster needs port {port}, which is taken by another program; stop "
                    "that program (for Ottla: 'ottla down'), or choose another port"
                )
            claim_ports([port])  # so that `free_ports` does not return it

    def applied_to(self, node: NodePlan) -> NodePlan:
        """Return the node with the fixed ports. Node N uses the ports of node 1 plus N - 1."""
        if self._port is not None:
            node = replace(node, client_port=self._port + node.node_id - 1)
        if self._http_port is not None:
            node = replace(node, http_port=self._http_port + node.node_id - 1)
        return node

    def check_matches_cluster(self, existing: LocalCluster) -> None:
        if any(self.applied_to(node) != node for node in existing.plan.nodes):
            raise ConfigError(
                f"the cluster in {existing.directory} has other ports; use a new folder"
            )


def check_listeners(plan: ClusterPlan) -> None:
    """Raise ConfigError if the nodes would not listen where the test expects them."""
    for node in plan.nodes:
        if f":{node.client_port}" not in str(plan.node_settings(node, Path())["listeners"]):
            raise ConfigError(
                f"the setting 'listeners' lacks the port of node {node.node_id}; to fix the port "
                f"of a test cluster, use {_PORT_OPTIONS_HINT}"
            )


def parse_topics(topics: Iterable[str]) -> list[NewTopic]:
    """Parse topics of the form ``NAME`` or ``NAME:PARTITIONS``, separated by spaces or commas."""
    if isinstance(topics, Mapping):
        topics = [f"{name}:{count}" for name, count in topics.items()]
    text = topics if isinstance(topics, str) else " ".join(topics)
    parsed = {}
    for word in text.replace(",", " ").split():
        name, colon, count = word.partition(":")
        if colon and not count.isdecimal():
            raise ConfigError(f"write a topic as NAME or NAME:PARTITIONS, not as {word!r}")
        parsed[name] = NewTopic(name, int(count)) if colon else NewTopic(name)
    return list(parsed.values())


def _consecutive_ports(first: object, count: int) -> range:
    if first is None:
        return range(0)
    highest = PORT_MAX - count + 1
    if not isinstance(first, int) or not 1 <= first <= highest:
        raise ConfigError(f"a port must be a number from 1 to {highest}, not {first!r}")
    return range(first, first + count)


def _localhost_responds(port: int) -> bool:
    """Return whether a program accepts connections on this port of localhost.

    A successful bind does not prove that the port is unused. A node can bind 127.0.0.1 while
    another program listens on ::1, or on macOS on all addresses. A client of "localhost" could then
    reach that program.
    """
    with contextlib.suppress(OSError), socket.create_connection(("localhost", port), timeout=1):
        return True
    return False
