"""The folder of `ottla certs`: ``NAME.key`` has a private key, ``NAME.pem`` the certificate for it.

The authorities are ``ca`` for nodes and ``clients-ca`` for clients. ``NAME.pem`` also contains the
certificate of its authority.

Each file appears whole or not at all, and a key is written before its certificate. After a crash, a
key may therefore lack its certificate. Such a key is reused when a certificate for that name is
next created. No key is ever replaced.

``revoked.crl`` has the revocation lists. ``serials.txt`` has a line ``NAME SERIAL`` for each
certificate: a renewal keeps the key, so the earlier certificates still work with that key. A
revocation must therefore list their serial numbers too.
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
        except (ValueError, TypeError, UnsupportedAlgorithm):
            key = None
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ConfigError(f"{file} must contain an EC key without a password")
        return key

    def load_or_create_key(self, name: str) -> ec.EllipticCurvePrivateKey:
        """Return the private key of a name. If it has no key file, a new key is stored."""
        key = self.key(name)
        if key is None:
            key = new_key()
            data = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            self._write(self.file(name, "key"), data, 0o600)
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
        data = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)
        # Only the certificates of nodes and clients have a chain, and only they can be revoked.
        if len(chain) > 1:
            existing_lines = _read_file_if_exists(self.path / _SERIALS_FILE) or b""
            serials = {*self.serials(name), chain[0].serial_number} - self._recorded_serials(name)
            lines = "".join(f"{name} {serial:X}\n" for serial in sorted(serials))
            self._write(self.path / _SERIALS_FILE, existing_lines + lines.encode(), 0o644)
        self._write(self.file(name, "pem"), data, 0o644)

    def serials(self, name: str) -> set[int]:
        """Return the serial numbers of the current and the earlier certificates of a name."""
        current = self.certificate(name)
        return self._recorded_serials(name) | (
            set() if current is None else {current.serial_number}
        )

    def _recorded_serials(self, name: str) -> set[int]:
        """Return the serial numbers that ``serials.txt`` lists for a name."""
        line_pattern = rb"^%s ([0-9A-F]+)\r?$" % re.escape(name.encode())
        hex_serials = re.findall(
            line_pattern, _read_file_if_exists(self.path / _SERIALS_FILE) or b"", re.MULTILINE
        )
        return {int(serial, 16) for serial in hex_serials}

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
        for file in (self.file(name, "key"), self.file(name, "pem")):
            try:
                file.unlink(missing_ok=True)
            except OSError as error:
                raise ConfigError(f"cannot delete {file}: {error.strerror}") from None

    def ignore_keys_in_git(self) -> None:
        ignore_in_git(self.path, "*.key", ".*.key.new")

    def _write(self, file: Path, data: bytes, mode: int) -> None:
        self.ignore_keys_in_git()
        replace_file(file, data, mode)


def _read_file_if_exists(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigError(f"cannot read {file}: {error.strerror}") from None
