"""Checks whether other nodes can use the certificate of this node.

Nodes use two TLS libraries: Python's OpenSSL, and gRPC's BoringSSL, which accepts fewer kinds of
keys and chains. A certificate must work with both.
"""

from __future__ import annotations

import functools
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

import grpc
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, SignatureAlgorithmOID

from controller.callers import certificate_fault
from controller.channels import CHANNEL_OPTIONS
from controller.quorum.tls import PemContents
from ottla.core.addresses import Address

_TEST_CALL_TIMEOUT_SECONDS: Final = 5.0
_SUPPORTED_CURVES: Final = ("secp256r1", "secp384r1")
_KEY_ADVICE: Final = "use an RSA key, or an EC key on the curve P-256 or P-384"


@dataclass(frozen=True, slots=True)
class CertificateRequirements:
    """The requirements that the certificate of a node must meet."""

    node_id: int
    calls_other_nodes: bool
    """Whether the node calls other nodes.

    Only a cluster's single controller calls none, if it is not also a broker.
    """
    name_required: bool
    """Whether the certificate must contain the DNS name node-ID."""


def why_unusable(path: list[x509.Certificate], needs: CertificateRequirements | None) -> str | None:
    """Return why nodes cannot use this certificate and its signers, or None if they can."""
    leaf = path[0]
    try:
        key = leaf.public_key()
    except ValueError, UnsupportedAlgorithm:
        return f"gRPC does not support its key; {_KEY_ADVICE}"
    if isinstance(key, ec.EllipticCurvePublicKey):
        if key.curve.name not in _SUPPORTED_CURVES:
            return f"gRPC does not support keys on the curve {key.curve.name}; {_KEY_ADVICE}"
    elif not isinstance(key, rsa.RSAPublicKey):
        kind = type(key).__name__.removesuffix("PublicKey")
        return f"gRPC does not support {kind} keys; {_KEY_ADVICE}"
    if getattr(leaf, "public_key_algorithm_oid", None) == SignatureAlgorithmOID.RSASSA_PSS:
        return f"gRPC does not support RSA-PSS keys; {_KEY_ADVICE}"
    required_usages = {"serverAuth": ExtendedKeyUsageOID.SERVER_AUTH}
    if needs is None or needs.calls_other_nodes:
        required_usages["clientAuth"] = ExtendedKeyUsageOID.CLIENT_AUTH
    for certificate in path:
        for value in (extension.value for extension in certificate.extensions):
            if (
                isinstance(value, x509.KeyUsage)
                and certificate is leaf
                and not value.digital_signature
            ):
                return "its key usage lacks digitalSignature; request a certificate that has it"
            if isinstance(value, x509.ExtendedKeyUsage):
                for name in (name for name, oid in required_usages.items() if oid not in value):
                    return (
                        f"the extended key usage of {certificate.subject.rfc4514_string()!r} "
                        f"lacks {name}; "
                        "nodes call each other, so they need serverAuth and clientAuth"
                    )
    if needs is None or not needs.calls_other_nodes:
        return None
    return certificate_fault(
        certificate_dns_names(leaf), needs.node_id, name_required=needs.name_required
    )


@functools.lru_cache(maxsize=1)
def grpc_chain_rejection_reason(pem: PemContents, host: str) -> str | None:
    """Return why gRPC refuses a chain that OpenSSL accepts, for example for IP address constraints.

    gRPC has no handshake in memory, so this calls a server without services on loopback. Returns
    None if the handshake succeeds, or if it cannot be tried.
    """
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads)
        credentials = grpc.ssl_server_credentials(
            [(pem.private_key, pem.certificate)], pem.authority, require_client_auth=True
        )
        try:
            port = server.add_secure_port("127.0.0.1:0", credentials)
        except RuntimeError:
            return None
        server.start()
        options = (
            *(option for option in CHANNEL_OPTIONS if "proxy" in option[0]),
            ("grpc.ssl_target_name_override", str(Address(host, port))),
        )
        try:
            target = f"ipv4:127.0.0.1:{port}"
            with grpc.secure_channel(target, pem.channel_credentials(), options) as channel:
                call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/no/No")
                call(b"", timeout=_TEST_CALL_TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.UNAVAILABLE:
                reason = (error.details() or "").removesuffix(": OK").rpartition(": ")[2]
                return (
                    f"gRPC refuses it ({reason}); use authorities with RSA or EC keys, signatures "
                    "with SHA-2, and no name constraints on IP addresses"
                )
        finally:
            server.stop(None).wait()
    return None


def certificate_dns_names(certificate: x509.Certificate) -> list[str]:
    """Return the DNS names in a certificate, or its common name if it has no alternative names."""
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return [
            str(attribute.value)
            for attribute in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        ]
    return extension.value.get_values_for_type(x509.DNSName)
