from __future__ import annotations

import errno
import itertools
import os
import shutil
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.issuing import create, renew, revoke, revoke_old_keys
from ottla.core.certificates.names import parse_node
from ottla.core.errors import ConfigError

NOW = datetime(2030, 1, 1, tzinfo=UTC)
YEAR = timedelta(days=365)
LIFETIMES = {"valid": YEAR, "authority_valid": 10 * YEAR}


@pytest.fixture
def folder(tmp_path):
    folder = CertificateFolder(tmp_path / "certs")
    create(folder, [parse_node("broker-1")], ["alice"], NOW, **LIFETIMES)
    return folder


def renew_alice(folder, *, new_keys=True, name="alice"):
    options = {"within": timedelta(0), "everyone": False, "new_keys": new_keys, **LIFETIMES}
    return renew(folder, NOW, names=[name], **options)


def load_pair(folder):
    """Raise SSLError unless alice's key matches her certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder.file("alice", "pem"), folder.file("alice", "key"))


def revoked(folder):
    return {entry.serial_number for entries in folder.revocation_lists() for entry in entries}


def listing(folder):
    return {path.name: path.is_symlink() for path in folder.path.iterdir()}


def test_a_new_key_changes_no_name_no_mode_and_no_other_key(folder):
    folder.file("alice", "key").chmod(0o640)
    keys = {file: file.read_bytes() for file in folder.path.glob("*.key")}
    old, before = folder.certificate("alice"), listing(folder)
    assert renew_alice(folder) == ["alice"]
    load_pair(folder)
    new = folder.certificate("alice")
    assert [file.name for file, key in keys.items() if file.read_bytes() != key] == ["alice.key"]
    assert (new.subject, listing(folder)) == (old.subject, before)
    identifier = new.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    assert identifier == x509.SubjectKeyIdentifier.from_public_key(new.public_key())
    assert folder.file("alice", "key").stat().st_mode & 0o777 == 0o640


def test_a_lost_key_is_replaced_by_one_that_only_its_owner_reads(folder):
    folder.file("alice", "key").unlink()
    renew_alice(folder)
    load_pair(folder)
    assert folder.file("alice", "key").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("name", ["ca", "bob"])
def test_only_a_known_node_or_client_is_renewed_by_name(folder, name):
    with pytest.raises(ConfigError, match="no certificate of a node or client"):
        renew_alice(folder, name=name)


def test_revoking_old_keys_spares_every_certificate_of_the_present_key(folder):
    renew_alice(folder, new_keys=False)
    with pytest.raises(ConfigError, match="alice has no old key"):
        revoke_old_keys(folder, ["alice"], NOW)
    old = folder.serials("alice")
    renew_alice(folder)
    renew_alice(folder, new_keys=False)
    revoke_old_keys(folder, ["alice"], NOW)
    assert revoked(folder) == old
    every = folder.serials("alice")
    revoke(folder, ["alice"], NOW)
    assert (revoked(folder), len(old), len(every)) == (every, 2, 4)


class FailingDisk:
    """Fails one change of a file, or with `is_lasting` all later ones too, as a kill does."""

    def __init__(self, patch, step, error, is_lasting):
        self.steps_left, self._error, self._is_lasting = step, error, is_lasting
        for name in ("replace", "symlink", "mkdir", "fsync", "unlink", "rmdir"):
            patch.setattr(os, name, self._failing(getattr(os, name)))

    def _failing(self, call):
        def change(*arguments, **options):
            self.steps_left -= 1
            if self.steps_left == -1 or (self._is_lasting and self.steps_left < 0):
                raise self._error
            return call(*arguments, **options)

        return change


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "is_lasting"),
    [(KeyboardInterrupt(), False), (OSError(errno.ENOSPC, "full"), False), (SystemExit(), True)],
    ids=["Ctrl-C", "a full disk", "a kill"],
)
def test_key_and_certificate_match_wherever_the_command_stops(
    folder, monkeypatch, error, is_lasting
):
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    old, outcomes = folder.certificate("alice"), set()
    for step in itertools.count():
        copy = CertificateFolder(shutil.copytree(folder.path, Path(f"{folder.path}-{step}")))
        with monkeypatch.context() as patch:
            disk = FailingDisk(patch, step, error, is_lasting)
            try:
                renew_alice(copy)
            except KeyboardInterrupt, SystemExit, ConfigError:
                assert disk.steps_left < 0
        if disk.steps_left >= 0:
            break
        load_pair(copy)
        is_new = copy.certificate("alice") != old
        outcomes.add(is_new)
        assert copy.serials_of_old_keys("alice") == ({old.serial_number} if is_new else set())
        renew_alice(copy)
        load_pair(copy)
        assert listing(copy) == listing(folder)
    assert outcomes == {False, True}
