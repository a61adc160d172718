"""Loads and checks certificates, and reloads them when their files change.

An *authority* is a certificate authority (CA), and a parameter of that name is the path of a file
of CA certificates. `serving` is a server's TLS context, and `dialing` is a client's.
"""

from __future__ import annotations

import asyncio
import codecs
import logging
import os
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from broker.tls.files import converted_certificates, load_authorities, load_certificate_and_key
from ottla.core.errors import ConfigError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
lazy from broker.tls.chains import certificates_in, issuer_chain

logger = logging.getLogger(__name__)

CHECK_INTERVAL_SECONDS: Final = 2.0
CHECKS_BEFORE_RELOAD_RETRY: Final = 15
"""Files that peers would refuse are read again after this many checks, even if they are unchanged.

Their certificate may only have been not yet valid.
"""
_X509_NO_CHECK_TIME_FLAG: Final = 0x200000
"""X509_V_FLAG_NO_CHECK_TIME of OpenSSL, which Python's ssl does not name."""

FileFingerprint: TypeAlias = "tuple[int, ...] | None"
"""The numbers from `stat` that change with a file, or None if the file is missing."""


def read_pem(setting_name: str, path: str) -> bytes:
    """Return the bytes of a PEM file, or the certificates of a key store as PEM.

    Raises a ConfigError that names the setting.
    """
    if (converted := converted_certificates(path)) is not None:
        return converted.encode()
    try:
        return Path(path).read_bytes().replace(codecs.BOM_UTF8 + b"-----", b"-----")
    except OSError as error:
        raise ConfigError(
            f"{setting_name}: cannot read {path}: {error.strerror}; correct the path or the file's "
            "permissions"
        ) from None


def file_fingerprint(path: str) -> FileFingerprint:
    """Return numbers that differ after each change of the file; None if there is no file."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


class ReloadingPemValue[T]:
    """A value that the node makes from its PEM files, for example a TLS context.

    It checks the files at short intervals. If they changed, it makes a new value for new
    connections. Tools replace files by renaming, by writing in place, or by changing a symbolic
    link in the path. Each of these changes what `stat` reports for the path.

    Tools write the certificate and the key one after the other. The files are therefore read only
    if they did not change between two checks. If they cannot be used, the previous value stays in
    use until the files change again.

    The constructor reads the files and raises ConfigError if it cannot.

    `purpose` says who sees the certificate: "clients" or "nodes". `load` returns the value and the
    Unix time at which its certificate expires. It raises ConfigError, with the name of the file, if
    a file cannot be used.

    `faults` returns why peers would refuse the files, such as a missing name. At the node's start,
    such faults are only warnings. At a reload, files with a fault that the current files do not
    have are rejected, unless the current certificate has expired. `beside` is a coroutine function
    that runs as long as `run` does. `what` names the value in messages. `mark_of` returns the
    fingerprint of a file.
    """

    def __init__(
        self,
        purpose: str,
        paths: Sequence[str],
        load: Callable[[], tuple[T, float | None]],
        mark_of: Callable[[str], FileFingerprint] = file_fingerprint,
        *,
        faults: Callable[[], Sequence[str]] = tuple,
        beside: Callable[[], Awaitable[None]] | None = None,
        what: str = "certificate",
    ) -> None:
        self.purpose = purpose
        self._paths = tuple(paths)
        self._load = load
        self._fingerprint_of = mark_of
        self._last_seen_fingerprints = self._fingerprints()
        self._loaded_fingerprints: tuple[FileFingerprint, ...] | None = self._last_seen_fingerprints
        self._description = what
        self._companion_task = beside
        self._find_faults = faults
        self._checks_since_refusal: int | None = None
        self._refusal: str | None = None
        self._in_use, self.expires_at = load()
        self.faults = faults()
        """Why peers would refuse the files that are in use."""

    def current(self) -> T:
        """Return the value for a new connection. Any thread may call this."""
        return self._in_use

    def problems(self) -> Iterator[Problem]:
        if (refusal := self._refusal) is not None:
            yield Problem.with_steps(
                ProblemKind.BACKGROUND_WORK_FAILS,
                f"the {self._description} for {self.purpose} stays the old one: {refusal}",
                manual_step(Action.REPAIR_HOST, "correct the files, which the node then reads"),
            )

    def look(self) -> bool:
        """Check the files, and reload them if they have changed. Blocks on the disk.

        Returns whether the value is new.
        """
        fingerprints = self._fingerprints()
        is_unchanged_since_last_check, self._last_seen_fingerprints = (
            fingerprints == self._last_seen_fingerprints,
            fingerprints,
        )
        is_retry = fingerprints == self._loaded_fingerprints
        if not is_unchanged_since_last_check or (is_retry and not self._is_retry_due()):
            return False
        self._checks_since_refusal = None
        fault = None
        try:
            loaded = self._load()
            faults = self._find_faults()
        except (ConfigError, OSError, ValueError) as error:
            fault = str(error)
        else:
            if self.expires_at is None or time.time() < self.expires_at:
                fault = next(
                    (found_fault for found_fault in faults if found_fault not in self.faults), None
                )
                self._checks_since_refusal = None if fault is None else 0
        if self._fingerprints() != fingerprints:
            return False  # a file changed while it was read: the next checks read it again
        self._loaded_fingerprints, self._refusal = fingerprints, fault
        if fault is not None:
            if not is_retry:
                logger.warning(
                    "the %s for %s stays the old one until the files change again: %s",
                    self._description,
                    self.purpose,
                    fault,
                )
            return False
        self._in_use, self.expires_at = loaded
        self.faults = faults
        for warning in faults:
            logger.warning("%s", warning)
        return True

    def _is_retry_due(self) -> bool:
        """Count one check since a refusal, and return whether to read the unchanged files again."""
        if self._checks_since_refusal is None:
            return False
        self._checks_since_refusal += 1
        return self._checks_since_refusal >= CHECKS_BEFORE_RELOAD_RETRY

    async def run(self, use: Callable[[T], Awaitable[None]] | None = None) -> None:
        """Watch the files until cancelled. `use` receives each new value."""
        if self._companion_task is None:
            await self._watch_files(use)
            return
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch_files(use))
            await self._companion_task()

    async def _watch_files(self, use: Callable[[T], Awaitable[None]] | None) -> None:
        while self._paths:
            await asyncio.sleep(CHECK_INTERVAL_SECONDS)
            if not await asyncio.to_thread(self.look):
                continue
            try:
                if use is not None:
                    await use(self._in_use)
            except OSError as error:
                self._loaded_fingerprints = None  # the next check reads the files again
                logger.error(
                    "cannot use the new %s for %s yet: %s", self._description, self.purpose, error
                )
            else:
                logger.info(
                    "new connections use the new %s for %s", self._description, self.purpose
                )

    def _fingerprints(self) -> tuple[FileFingerprint, ...]:
        return tuple(map(self._fingerprint_of, self._paths))


def basic_server_context(certificate: str, key: str | None, password: str | None) -> ssl.SSLContext:
    """Return a server context that only presents this certificate. Raises OSError."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate_and_key(serving, certificate, key, password)
    return serving


def handshake_in_memory(
    serving: ssl.SSLContext, dialing: ssl.SSLContext, host: str | None = None
) -> ssl.SSLObject:
    """Run a handshake in memory until the client has finished, and return the client's side.

    Raises SSLError.
    """
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(to_server, to_client, server_side=True)
    client = dialing.wrap_bio(to_client, to_server, server_hostname=host)
    for side in (client, server) * 4:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
        if side is client:
            break
    return client


def client_context_trusting(authority: str) -> ssl.SSLContext:
    """Return a client context that trusts each certificate in a file, whether it is a root
    or not.
    """
    dialing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    load_authorities(dialing, authority)
    dialing.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return dialing


def expiry_timestamp(
    serving: ssl.SSLContext, certificate: str, authority: str | None = None
) -> float | None:
    """Return the Unix time at which the certificate that `serving` presents expires.

    If an authority above the certificate expires earlier, that time is returned. Returns None if
    the certificate is not made for servers.

    `certificate` is the certificate's file, and `authority` a file with more authorities. Python's
    ssl shows the dates of a certificate only to a peer, so this runs a TLS handshake in memory.
    """
    dialing = client_context_trusting(certificate)
    dialing.check_hostname = False
    dialing.verify_flags |= _X509_NO_CHECK_TIME_FLAG
    try:
        peer_certificate = handshake_in_memory(serving, dialing).getpeercert()
    except ssl.SSLError:
        return None
    if not peer_certificate:
        return None
    pem = b"".join(read_pem("TLS", path) for path in (certificate, authority) if path)
    signer_expiries = (
        signer.not_valid_after_utc.timestamp() for signer in issuer_chain(certificates_in(pem))
    )
    return min(
        [float(ssl.cert_time_to_seconds(str(peer_certificate["notAfter"]))), *signer_expiries]
    )


def verification_failure(serving: ssl.SSLContext, authority: str, host: str | None) -> str | None:
    """Return why a peer refuses the certificate of `serving`, in OpenSSL's words, or None.

    The peer trusts `authority` and connects to `host`. Without `host`, names are not checked.
    """
    dialing = client_context_trusting(authority)
    dialing.check_hostname = bool(host)
    try:
        handshake_in_memory(serving, dialing, host or None)
    except ssl.SSLCertVerificationError as error:
        return error.verify_message.rstrip(".")
    except ssl.SSLError as error:
        return error.reason
    return None


def is_hostname_mismatch(fault: str) -> bool:
    """Return whether a text from `verification_failure` reports that the certificate does not cover
    the host.
    """
    return " mismatch, certificate is not valid for " in fault


def has_root_and_intermediate(authority: str) -> bool:
    """Return whether the file contains an authority together with the authority that signed it."""
    certificates = client_context_trusting(authority).get_ca_certs()
    subjects = [certificate["subject"] for certificate in certificates]
    return any(
        certificate["issuer"] != certificate["subject"] and certificate["issuer"] in subjects
        for certificate in certificates
    )
