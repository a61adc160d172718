"""Decides from a caller's certificate which node it may act as on the internal listener.

The *internal listener* is the port on which nodes call each other. A certificate *names* a node if
it contains the DNS name node-ID, such as node-1. Such a certificate proves that the caller is that
node. Older clusters may also allow certificates that name no node.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol, TypeAlias

import grpc

from controller.callers import (
    NO_NODE_NAME_FAULT,
    NODE_NAMES_FEATURE,
    RefusalLog,
    certificate_fault,
    has_node_name,
)
from controller.metadata.state import ClusterState
from ottla.core.certificates.names import identity

logger = logging.getLogger(__name__)

PeerCertificate: TypeAlias = "Mapping[str, Any]"
"""A certificate in the form of `ssl.SSLSocket.getpeercert`."""
_NODES_WITHOUT_CERT_NAME_MAX: Final = 1_000
"""The most nodes that are remembered as having a certificate that does not name them."""


class Peer(Protocol):
    """The part of `Http2Connection` that identifies a caller."""

    @property
    def peer(self) -> str: ...

    @property
    def peer_certificate(self) -> PeerCertificate | None: ...


class CallerAuthenticator:
    """Checks the node id that a caller claims against its certificate.

    Each refusal is logged, and so is each node whose certificate lacks its name. Without TLS, every
    caller may act as every node.

    `node_name_required` is the setting internal.ssl.node.name.required. If it is None, the
    cluster's metadata decides. Each role of the node adds its copy of the metadata to `states`.
    """

    def __init__(self, *, node_name_required: bool | None) -> None:
        self._node_name_required = node_name_required
        self.states: list[Callable[[], ClusterState]] = []
        self._refusals = RefusalLog(logger)
        self._warned_node_ids: set[int] = set()

    def _requires_node_name_in_cert(self) -> bool | None:
        """Return whether certificates must name their nodes.

        Returns None if the metadata decides that, and the node does not have the metadata yet.
        """
        if self._node_name_required is not None:
            return self._node_name_required
        for get_state in self.states:
            state = get_state()
            if state.cluster_id:
                return NODE_NAMES_FEATURE in state.features
        return None

    def refusal(self, caller: Peer) -> tuple[grpc.StatusCode, str] | None:
        """Return the status and the reason if all calls of this caller must be refused, or else
        None.

        This check is needed besides `fault`, because many calls carry no sender id that could be
        checked. Examples are the calls that change settings or ACLs.
        """
        certificate = caller.peer_certificate
        if certificate is None or has_node_name(certificate_dns_names(certificate)):
            return None
        required = self._requires_node_name_in_cert()
        if required is None:
            return grpc.StatusCode.UNAVAILABLE, "the node does not have the metadata yet"
        if not required:
            return None
        self._refusals.warn(caller.peer, NO_NODE_NAME_FAULT)
        return grpc.StatusCode.PERMISSION_DENIED, NO_NODE_NAME_FAULT

    def fault(self, caller: Peer, node_id: int) -> str | None:
        """Return why the caller may not act as the node `node_id`, or None if it may."""
        certificate = caller.peer_certificate
        if certificate is None:
            return None
        names = certificate_dns_names(certificate)
        fault = certificate_fault(
            names, node_id, name_required=bool(self._requires_node_name_in_cert())
        )
        if fault is not None:
            self._refusals.warn(caller.peer, fault)
        elif identity(node_id) not in names:
            self._warn_certificate_lacks_name(node_id)
        return fault

    def _warn_certificate_lacks_name(self, node_id: int) -> None:
        if (
            node_id in self._warned_node_ids
            or len(self._warned_node_ids) >= _NODES_WITHOUT_CERT_NAME_MAX
        ):
            return
        self._warned_node_ids.add(node_id)
        logger.warning(
            "the certificate of node %d does not contain the DNS name %s, so its owner can act as "
            "any broker: add the name, and set internal.ssl.node.name.required=true when all "
            "certificates have theirs",
            node_id,
            identity(node_id),
        )


def certificate_dns_names(certificate: PeerCertificate) -> frozenset[str]:
    """Return the DNS names in a certificate, or its common name if it has no alternative names."""
    alternatives = certificate.get("subjectAltName", ())
    if alternatives:
        return frozenset(name for kind, name in alternatives if kind == "DNS")
    subject = certificate.get("subject", ())
    return frozenset(name for part in subject for kind, name in part if kind == "commonName")
