"""The settings of client listeners: TLS, and the values that a single listener overrides."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from broker.api.network.store_path import KeyStorePath
from broker.api.network.suites import OUTDATED_PROTOCOLS, PROTOCOLS
from broker.api.network.tls import server_context
from broker.api.security.principal_rules import PrincipalRules
from broker.api.security.sasl.settings import SaslSettings
from broker.ports.addresses import ListenerAddress
from broker.tls.certificates import (
    ReloadingPemValue,
    basic_server_context,
    expiry_timestamp,
    has_root_and_intermediate,
    verification_failure,
)
from broker.tls.peers import RevocationListMonitor
from ottla.core.errors import ConfigError
from storage.process.setting_fields import setting
lazy from broker.api.network.served_chain import ServerCertificateChain

_CERTIFICATE_ERROR_REMEDIES: Final = {
    "certificate has expired": "renew it",
    "certificate is not yet valid": "check the clock of this machine, or wait until it is valid",
    "unsuitable certificate purpose": "take one with the extended key usage serverAuth",
    "unsupported certificate purpose": "take one with the extended key usage serverAuth",
}
"""The advice for the operator, by OpenSSL's text of a verification failure."""


@dataclass(frozen=True, slots=True)
class ClientTlsSettings:
    """The TLS settings of SSL and SASL_SSL listeners. Files are PEM, JKS or PKCS #12."""

    certificate: str | None = setting(
        "ssl.certificate.location",
        None,
        "The file with the certificate that clients see, followed by those that lead to its root.",
        per_listener=True,
    )
    key: str | None = setting(
        "ssl.key.location",
        None,
        "The file with the private key of ssl.certificate.location.",
        per_listener=True,
    )
    key_password: str | None = setting(
        "ssl.key.password",
        None,
        "The password of ssl.key.location.",
        secret=True,
        per_listener=True,
    )
    authority: str | None = setting(
        "ssl.ca.location",
        None,
        "The file with the authorities, roots or intermediates, that sign the certificates of "
        "clients.",
        per_listener=True,
    )
    client_auth: str = setting(
        "ssl.client.auth",
        "none",
        "Whether clients have to show a certificate.",
        choices=("none", "requested", "required"),
        per_listener=True,
    )
    principal_mapping_rules: str = setting(
        "ssl.principal.mapping.rules",
        "DEFAULT",
        "How the name in a client's certificate becomes the name of its user: rules of the form "
        "RULE:pattern/replacement/, separated by commas. DEFAULT keeps the name.",
        per_listener=True,
    )
    revocation_list: str | None = setting(
        "ssl.crl.location",
        None,
        "The file with the lists of revoked client certificates (CRLs), in PEM or DER.",
        per_listener=True,
    )
    protocols: tuple[str, ...] = setting(
        "ssl.enabled.protocols",
        tuple(PROTOCOLS),
        "The versions of TLS that clients may use.",
        per_listener=True,
    )
    suites: tuple[str, ...] = setting(
        "ssl.cipher.suites",
        (),
        "The cipher suites that clients may use, named as in Java or in OpenSSL. If empty, all "
        "suites of TLS 1.3, and those of TLS 1.2 with forward secrecy and without SHA-1.",
        per_listener=True,
    )
    key_store_password: str | None = setting(
        "ssl.keystore.password",
        None,
        "The password of ssl.certificate.location, if that is a store of JKS or PKCS #12.",
        secret=True,
        per_listener=True,
    )
    trust_store_password: str | None = setting(
        "ssl.truststore.password",
        None,
        "The password of ssl.ca.location, if that is a store of JKS or PKCS #12.",
        secret=True,
        per_listener=True,
    )

    @property
    def _certificate_path(self) -> KeyStorePath:
        """The certificate's path, with the passwords that open it if it is a Java key store."""
        password = self.key_store_password or ""
        return KeyStorePath(self.certificate or "", password, self.key_password or password)

    @property
    def _authority_path(self) -> str | None:
        return self.authority and KeyStorePath(self.authority, self.trust_store_password or "")

    def renewed(
        self, purpose: str = "clients", hosts: Sequence[str] = ()
    ) -> ReloadingPemValue[ssl.SSLContext]:
        """Return a listener's TLS context, which is renewed when its files change.

        Raises ConfigError if a file is unusable. `purpose` names who sees the certificate, for the
        log and the metrics. Clients connect to `hosts`.
        """
        revocations = self._revocations(purpose)
        chain = self._chain()

        def load() -> tuple[ssl.SSLContext, float | None]:
            context = self.context(revocations)
            return context, expiry_timestamp(
                self._basic_server_context(), self._certificate_path, self._authority_path
            )

        files = (self.certificate, self.key, self.authority)
        return ReloadingPemValue(
            purpose,
            [path for path in files if path is not None],
            load,
            faults=lambda: self._certificate_problems(hosts) + chain.faults(),
            beside=None if revocations is None else revocations.run,
        )

    def check(self, host: str) -> list[str]:
        """Raise ConfigError if the settings cannot be used, and return warnings. Clients connect to
        `host`.
        """
        revocations = self._revocations("clients")
        self.context()
        warnings = self._certificate_problems([host]) + self._chain().faults()
        if revocations is not None:
            warnings += revocations.list.current().warnings
        if (store := self._certificate_path.read()) is not None and store.has_other_keys:
            warnings.append(
                f"ssl.certificate.location: {self.certificate} has several keys, and clients see "
                "only the first; remove those that you do not need with 'keytool -delete'"
            )
        if outdated := [name for name in self.protocols if name in OUTDATED_PROTOCOLS]:
            warnings.append(f"ssl.enabled.protocols: {', '.join(outdated)} is never offered")
        if self.client_auth != "none" and has_root_and_intermediate(self._authority_path or ""):
            warnings.append(
                f"ssl.ca.location: {self.authority} contains an authority and the one above it, so "
                "all certificates below the upper one are users; remove it, unless you want that"
            )
        return warnings

    def context(self, revocations: RevocationListMonitor | None = None) -> ssl.SSLContext:
        """Return the context of an SSL listener. Raises ConfigError if a file cannot be used."""
        return server_context(
            certificate=self.certificate and self._certificate_path,
            key=self.key,
            key_password=self.key_password,
            ca=self._authority_path,
            client_auth=self.client_auth,
            protocols=self.protocols,
            suites=self.suites,
            revocations=revocations,
        )

    def _chain(self) -> ServerCertificateChain:
        return ServerCertificateChain(self._certificate_path, self._authority_path)

    def _basic_server_context(self) -> ssl.SSLContext:
        return basic_server_context(self._certificate_path, self.key, self.key_password)

    def _certificate_problems(self, hosts: Sequence[str]) -> list[str]:
        """Return why clients would refuse the certificate, whoever has signed it."""
        faults: list[str] = []
        for host in dict.fromkeys(hosts):
            fault = verification_failure(self._basic_server_context(), self._certificate_path, host)
            if fault is not None:
                remedy = _CERTIFICATE_ERROR_REMEDIES.get(
                    fault, "take a certificate that is valid for this name"
                )
                faults.append(
                    f"ssl.certificate.location: clients connect to {host} and refuse "
                    f"{self.certificate}: {fault}; {remedy}"
                )
        return faults

    def _revocations(self, purpose: str) -> RevocationListMonitor | None:
        """Return the checker of revoked client certificates, or None if the settings do not use
        one.
        """
        if not self.revocation_list or not self._authority_path or self.client_auth == "none":
            return None
        return RevocationListMonitor(
            purpose, "ssl.crl.location", self.revocation_list, self._authority_path
        )

    def principal_rules(self) -> PrincipalRules:
        """Return the parsed rules. Raises ConfigError, which names the rule, if one is wrong."""
        try:
            return PrincipalRules(self.principal_mapping_rules)
        except ValueError as error:
            raise ConfigError(f"ssl.principal.mapping.rules: {error}") from None


@dataclass(frozen=True, slots=True)
class ClientListener:
    """A client listener with the settings that apply to it: its own, or else the general ones."""

    bound: ListenerAddress
    tls: ClientTlsSettings
    sasl: SaslSettings
    advertised_host: str = ""

    @property
    def asks_for_certificate(self) -> bool:
        return self.bound.uses_tls and self.tls.client_auth != "none"

    @property
    def requires_certificate(self) -> bool:
        return self.bound.uses_tls and self.tls.client_auth == "required"

    @property
    def accepts_tokens(self) -> bool:
        """Whether clients can log in with the tokens of an identity provider."""
        return self.bound.uses_sasl and "OAUTHBEARER" in self.sasl.mechanisms
