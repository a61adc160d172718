"""The settings of TLS between nodes."""

from __future__ import annotations

from dataclasses import dataclass

from storage.process.setting_fields import setting


@dataclass(frozen=True, slots=True)
class NodeTlsSettings:
    """The settings of TLS between nodes.

    TLS needs `certificate`, `key` and `authority`, which are PEM files.
    """

    certificate: str | None = setting(
        "internal.ssl.certificate.location",
        None,
        "The file with the certificate that this node shows to other nodes.",
    )
    key: str | None = setting(
        "internal.ssl.key.location",
        None,
        "The file with the private key of internal.ssl.certificate.location.",
    )
    authority: str | None = setting(
        "internal.ssl.ca.location",
        None,
        "The file with the authorities, roots or intermediates, that sign the certificates of all "
        "nodes.",
    )
    revocation_list: str | None = setting(
        "internal.ssl.crl.location",
        None,
        "The file with the lists of revoked certificates of nodes (CRLs), in PEM or DER.",
    )
    migration: str = setting(
        "internal.ssl.migration",
        "none",
        "For a running cluster that changes to TLS between its nodes. With accept and dial, a node "
        "also accepts connections without TLS. With accept, it opens its own without TLS.",
        choices=("none", "accept", "dial"),
    )
    node_name_required: bool | None = setting(
        "internal.ssl.node.name.required",
        None,
        "Whether the certificate of each node must contain the DNS name node-ID, as node-1 for "
        "node.id=1. If false, a certificate without such a name can act as any broker. Default: "
        "true in a cluster that was created with 0.3.0 or later, else false.",
        needs="internal.ssl.certificate.location",
    )


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The facts about this node that its certificate must match."""

    node_id: int
    host: str
    """The host name to which other nodes connect."""
    is_broker: bool
    has_other_voters: bool
    """Whether the node is one of several controllers.

    Controllers always require the name node-ID in each other's certificates.
    """

    @property
    def calls_other_nodes(self) -> bool:
        return self.is_broker or self.has_other_voters
