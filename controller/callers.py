"""Checks that the caller of an internal gRPC call is the node that it claims to be.

With TLS between nodes, a certificate of the cluster's authority proves that the caller belongs to
the cluster. The DNS name ``node-ID`` in it proves which node the caller is. `ottla certs` writes
this name. The certificates of another authority may lack it, unless
`internal.ssl.node.name.required` is true, which is the default in new clusters.

A *fault* is a text that says why a caller is refused.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Collection
from typing import Final, Protocol

from controller.generated import metadata_pb2 as pb
from ottla.core.certificates.names import identity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.rate_limited_log import RateLimitedLogger

_NODE_NAME_PATTERN: Final = re.compile(r"node-\d+")
NODE_NAMES_FEATURE: Final = "ottla.node.names"
"""A feature flag of clusters that were created at `metadata.version` 27 or later.

Such clusters require node names in certificates by default. Clients neither see nor change the
flag.
"""
NO_NODE_NAME_FAULT: Final = (
    "its certificate contains no DNS name node-ID, such as node-1 for node.id=1; add the name, or "
    "set internal.ssl.node.name.required=false on all nodes"
)
COMMANDS_ABOUT_SENDER: Final = frozenset(
    {
        "register_broker",
        "shut_down_broker",
        "allocate_producer_ids",
        "alter_partitions",
        "report_log_ends",
        "report_replicas",
        "release_replicas",
        "report_directories",
        "report_erased_replicas",
    }
)
"""Commands that a broker sends about itself. Their `broker_id` is the sender."""
WARNINGS_PER_INTERVAL_MAX: Final = 16
"""The most distinct warnings that are logged within a minute."""


class Caller(Protocol):
    """The node that makes a call, as far as its connection proves it."""

    def identity_fault(self, node_id: int) -> str | None:
        """Return why the caller may not act as this node, or None if it may."""
        ...


def has_node_name(names: Collection[str]) -> bool:
    return any(map(_NODE_NAME_PATTERN.fullmatch, names))


def certificate_fault(names: Collection[str], node_id: int, *, name_required: bool) -> str | None:
    """Return why a certificate with these names may not act as the node, or None if it may."""
    # This is the DNS name `node-ID`.
    expected = identity(node_id)
    if expected in names:
        return None
    others = sorted(filter(_NODE_NAME_PATTERN.fullmatch, names))
    if others:
        return f"node {node_id} shows a certificate for {', '.join(others)}, not for {expected}"
    if name_required:
        return f"the certificate of node {node_id} does not contain the DNS name {expected}"
    return None


def check_sender(command: pb.Command, caller: Caller) -> None:
    """Raise ProtocolError if the command is about one broker but was sent by another node.

    For a registration, the code is INVALID_REGISTRATION, so that the broker stops and reports the
    reason. For any other command, it is CLUSTER_AUTHORIZATION_FAILED.
    """
    kind = command.WhichOneof("kind")
    if kind not in COMMANDS_ABOUT_SENDER:
        return
    fault = caller.identity_fault(getattr(command, kind).broker_id)
    if fault is not None:
        raise ProtocolError(
            ErrorCode.INVALID_REGISTRATION
            if kind == "register_broker"
            else ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
            fault,
        )


def check_may_open_session(broker_id: int, caller: Caller) -> None:
    """Raise CLUSTER_AUTHORIZATION_FAILED if the caller may not hold the session of this broker."""
    fault = caller.identity_fault(broker_id)
    if fault is not None:
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, fault)


class RefusalLog:
    """Logs why callers are refused. Any thread may use it.

    Each fault is logged at most once a minute, so that unknown callers can fill neither the log nor
    the memory.
    """

    def __init__(self, logger: logging.Logger) -> None:
        self._log = RateLimitedLogger(logger, keys_max=WARNINGS_PER_INTERVAL_MAX)

    def warn(self, caller: str, fault: str) -> None:
        """Log a refusal, unless the same fault or too many others were logged recently.

        `fault` must not contain anything that differs between attempts, such as a port.
        """
        self._log.warning("a call from %s is refused: %s", caller, fault, key=fault)
