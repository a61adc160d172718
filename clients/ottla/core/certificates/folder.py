"""The folder of `ottla certs`: ``NAME.key`` has a private key, ``NAME.pem`` the certificate for it.

The authorities are ``ca`` for nodes and ``clients-ca`` for clients. ``NAME.pem`` also contains the
certificate of its authority.

Each file appears whole or not at all, and a key is written before its certificate. After a crash, a
key may therefore lack its certificate. Such a key is reused when a certificate for that name is
next created. A new key replaces the old one in one step with its certificate.

``revoked.crl`` has the revocation lists. ``serials.txt`` has a line ``NAME SERIAL`` for each
certificate: the earlier certificates still work after a renewal, so a revocation must list their
serial numbers too. Before a key is replaced, each certificate so far also gets a line ``NAME SERIAL
KEY_ID``. That certificate belongs to an *old key* as soon as the name has a key with another id.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from ottla.core.certificates.names import REVOKED
from ottla.core.certificates.signing import Authority, new_key
from ottla.core.errors import ConfigError
from ottla.core.system.file_groups import finish_replacement, replace_together
from ottla.core.system.operating_system import lock_file
from ottla.core.system.private_files import ignore_in_git, replace_file

_GROUP_OR_OTHER_WRITE_BITS = 0o022
_SERIALS_FILE = "serials.txt"


class CertificateFolder:
    """The files of one folder. Every method raises ConfigError if a file cannot be used."""

    def __init__(self, path: Path) -> None:
        self.path = path.absolute()

    @contextlib.contextmanager
    def locked(self, *, create: bool = False) -> Iterator[None]:
        """Lock the folder, so that no other `ottla certs` command changes it during the block."""
        try:
            if create:
                self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        except OSError as error:
            raise ConfigError(f"cannot use the folder {self.path}: {error.strerror}") from None
        try:
            if os.fstat(descriptor).st_mode & _GROUP_OR_OTHER_WRITE_BITS:
                raise ConfigError(
                    f"other users can change the files in {self.path}; "
                    "run chmod 700 on it, or choose another folder with --out"
                )
            lock_file(descriptor, wait=True)
            yield
        finally:
            os.close(descriptor)

    def file(self, name: str, ending: str) -> Path:
        return self.path / f"{name}.{ending}"

    def names(self) -> list[str]:
        """Return the names of all certificates, in alphabetical order."""
        return sorted(file.stem for file in self.path.glob("*.pem"))

    def certificate(self, name: str) -> x509.Certificate | None:
        """Return the certificate of a name, or None if it has none."""
        file = self.file(name, "pem")
        data = _read_file_if_exists(file)
        if data is None:
            return None
        try:
            return x509.load_pem_x509_certificate(data)
        except ValueError:
            raise ConfigError(
                f"{file} contains no certificate; move it to another folder"
            ) from None

    def key(self, name: str) -> ec.EllipticCurvePrivateKey | None:
        """Return the private key of a name, or None if it has none."""
        file = self.file(name, "key")
        data = _read_file_if_exists(file)
        if data is None:
            return None
        try:
            key = load_pem_private_key(data, None)
        except ValueError, TypeError, UnsupportedAlgorithm:
            key = None
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ConfigError(f"{file} must contain an EC key without a password")
        return key

    def load_or_create_key(self, name: str) -> ec.EllipticCurvePrivateKey:
        """Return the private key of a name. If it has no key file, a new key is stored."""
        key = self.key(name)
        if key is None:
            key = new_key()
            self._write(self.file(name, "key"), _key_pem(key), 0o600)
        return key

    def authority(self, name: str) -> Authority | None:
        """Return the authority with this name, or None if it has no certificate yet."""
        certificate = self.certificate(name)
        if certificate is None:
            return None
        key = self.key(name)
        if key is None:
            raise ConfigError(
                f"{self.file(name, 'key')} is missing: only this key can sign for "
                f"{self.file(name, 'pem')}; restore it"
            )
        if key.public_key() != certificate.public_key():
            raise ConfigError(
                f"{self.file(name, 'key')} does not belong to {self.file(name, 'pem')}; "
                "restore both from a copy"
            )
        return Authority(certificate, key)

    def store(self, name: str, *chain: x509.Certificate) -> None:
        """Store the certificate of a name, followed by that of its authority."""
        # Only the certificates of nodes and clients have a chain, and only they can be revoked.
        if len(chain) > 1:
            self._record_serials(name, {*self.serials(name), chain[0].serial_number})
        self._write(self.file(name, "pem"), _chain_pem(chain), 0o644)

    def store_with_key(
        self, name: str, key: ec.EllipticCurvePrivateKey, *chain: x509.Certificate
    ) -> None:
        """Replace the key and the certificate of a node or client, both or neither."""
        earlier = self.serials(name)
        self._record_serials(name, earlier, self._key_id(name))
        self._record_serials(name, {*earlier, chain[0].serial_number})
        replace_together(
            {self.file(name, "key"): _key_pem(key), self.file(name, "pem"): _chain_pem(chain)}
        )

    def serials(self, name: str) -> set[int]:
        """Return the serial numbers of the current and the earlier certificates of a name."""
        current = self.certificate(name)
        recorded = {serial for serial, _ in self._recorded_serials(name)}
        return recorded if current is None else {*recorded, current.serial_number}

    def serials_of_old_keys(self, name: str) -> set[int]:
        """Return the serial numbers of the certificates whose keys were replaced."""
        current = ("", self._key_id(name))
        return {serial for serial, key_id in self._recorded_serials(name) if key_id not in current}

    def _key_id(self, name: str) -> str:
        certificate = self.certificate(name)
        assert certificate is not None
        return x509.SubjectKeyIdentifier.from_public_key(certificate.public_key()).digest.hex()

    def _recorded_serials(self, name: str) -> set[tuple[int, str]]:
        """Return the serial number and the key id, or "", of a name's lines in ``serials.txt``."""
        line_pattern = rb"^%s ([0-9A-F]+)(?: ([0-9a-f]+))?\r?$" % re.escape(name.encode())
        lines = re.findall(
            line_pattern, _read_file_if_exists(self.path / _SERIALS_FILE) or b"", re.MULTILINE
        )
        return {(int(serial, 16), key_id.decode()) for serial, key_id in lines}

    def _record_serials(self, name: str, serials: set[int], key_id: str = "") -> None:
        existing_lines = _read_file_if_exists(self.path / _SERIALS_FILE) or b""
        recorded = self._recorded_serials(name)
        lines = "".join(
            f"{name} {serial:X} {key_id}".rstrip() + "\n"
            for serial in sorted(serials)
            if (serial, key_id) not in recorded
        )
        self._write(self.path / _SERIALS_FILE, existing_lines + lines.encode(), 0o644)

    def revocation_lists(self) -> list[x509.CertificateRevocationList]:
        file = self.path / REVOKED
        blocks = (_read_file_if_exists(file) or b"").split(b"-----BEGIN")[1:]
        try:
            return [x509.load_pem_x509_crl(b"-----BEGIN" + block) for block in blocks]
        except ValueError:
            raise ConfigError(f"{file} is damaged; restore it from the copy of a node") from None

    def store_revocation_lists(self, lists: Iterable[x509.CertificateRevocationList]) -> None:
        data = b"".join(revocation_list.public_bytes(Encoding.PEM) for revocation_list in lists)
        self._write(self.path / REVOKED, data, 0o644)

    def remove(self, name: str) -> None:
        """Delete the files of a name. The key is deleted first, so it is never reused."""
        files = (self.file(name, "key"), self.file(name, "pem"))
        finish_replacement(files)
        for file in files:
            try:
                file.unlink(missing_ok=True)
            except OSError as error:
                raise ConfigError(f"cannot delete {file}: {error.strerror}") from None

    def ignore_keys_in_git(self) -> None:
        ignore_in_git(self.path, "*.key", ".*.key.new")

    def _write(self, file: Path, data: bytes, mode: int) -> None:
        self.ignore_keys_in_git()
        replace_file(file, data, mode)


def _key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _chain_pem(chain: Iterable[x509.Certificate]) -> bytes:
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)


def _read_file_if_exists(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigError(f"cannot read {file}: {error.strerror}") from None
