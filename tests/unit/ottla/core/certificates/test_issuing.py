from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.issuing import Kind, certificates, create, renew
from ottla.core.certificates.names import parse_node
from ottla.core.errors import ConfigError

NOW = datetime(2030, 1, 1, tzinfo=UTC)
YEAR = timedelta(days=365)


@pytest.fixture
def folder(tmp_path: Path) -> CertificateFolder:
    return CertificateFolder(tmp_path / "certs")


def issue(folder: CertificateFolder, *names: str, now: datetime = NOW) -> list[str]:
    """Names with a digit at the end are nodes, the others clients."""
    nodes = [parse_node(name) for name in names if name[-1].isdigit()]
    clients = [name for name in names if not name[-1].isdigit()]
    return create(folder, nodes, clients, now, valid=YEAR, authority_valid=10 * YEAR)


def renew_at(folder: CertificateFolder, now: datetime, *, everyone: bool = False) -> list[str]:
    within = timedelta(days=30)
    return renew(
        folder, now, within=within, everyone=everyone, valid=YEAR, authority_valid=10 * YEAR
    )


def certificate(folder: CertificateFolder, name: str) -> x509.Certificate:
    found = folder.certificate(name)
    assert found is not None
    return found


def contents(folder: CertificateFolder, ending: str) -> dict[str, bytes]:
    return {file.stem: file.read_bytes() for file in folder.path.glob(f"*.{ending}")}


def uses(found: x509.Certificate) -> set[x509.ObjectIdentifier]:
    return {*found.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value}


def test_the_first_call_creates_the_authorities_and_later_calls_use_them(
    folder: CertificateFolder,
) -> None:
    assert issue(folder, "broker-1", "alice") == ["ca", "clients-ca", "broker-1", "alice"]
    before = contents(folder, "key")
    assert issue(folder, "broker-2") == ["broker-2"]
    assert before.items() <= contents(folder, "key").items()
    certificate(folder, "broker-2").verify_directly_issued_by(certificate(folder, "ca"))
    certificate(folder, "alice").verify_directly_issued_by(certificate(folder, "clients-ca"))


def test_only_a_node_may_be_a_tls_server(folder: CertificateFolder) -> None:
    issue(folder, "broker-1", "alice")
    client, server = ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH
    assert uses(certificate(folder, "broker-1")) == {client, server}
    assert uses(certificate(folder, "alice")) == {client}


def test_only_the_owner_can_read_keys(folder: CertificateFolder) -> None:
    issue(folder, "broker-1", "alice")
    keys = list(folder.path.glob("*.key"))
    assert len(keys) == 4
    assert {file.stat().st_mode & 0o777 for file in keys} == {0o600}
    assert folder.path.stat().st_mode & 0o777 == 0o700


def test_a_folder_that_others_can_write_is_refused(folder: CertificateFolder) -> None:
    folder.path.mkdir()
    folder.path.chmod(0o777)
    with pytest.raises(ConfigError, match="chmod 700"):
        issue(folder, "broker-1")
    assert list(folder.path.iterdir()) == []


def test_an_existing_certificate_is_refused_before_anything_is_written(
    folder: CertificateFolder,
) -> None:
    issue(folder, "broker-1")
    before = sorted(folder.path.iterdir())
    with pytest.raises(ConfigError, match="broker-1 has a certificate already"):
        issue(folder, "broker-2", "broker-1")
    with pytest.raises(ConfigError, match="both have the node.id 1; .* 101=controller-1"):
        issue(folder, "controller-1")
    assert sorted(folder.path.iterdir()) == before


def test_a_crash_leaves_no_half_file_and_the_next_call_uses_the_key(
    folder: CertificateFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    issue(folder)
    replace = Path.replace

    def crash(source: Path, target: Path) -> Path:
        if target.name == "alice.pem":
            raise KeyboardInterrupt
        return replace(source, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", crash)
        with pytest.raises(KeyboardInterrupt):
            issue(folder, "alice")
    assert not folder.file("alice", "pem").exists()
    key = folder.file("alice", "key").read_bytes()
    issue(folder, "alice")
    assert folder.file("alice", "key").read_bytes() == key
    assert not list(folder.path.glob(".*.new"))
    found = folder.key("alice")
    assert isinstance(found, ec.EllipticCurvePrivateKey)
    assert found.public_key() == certificate(folder, "alice").public_key()


def test_renewal_extends_what_expires_soon_and_keeps_keys_and_names(
    folder: CertificateFolder,
) -> None:
    issue(folder, "broker-1", "alice")
    issue(folder, "bob", now=NOW + timedelta(days=100))
    keys, old = contents(folder, "key"), certificate(folder, "broker-1")
    assert renew_at(folder, NOW + timedelta(days=300)) == []
    assert renew_at(folder, NOW + timedelta(days=340)) == ["broker-1", "alice"]
    new = certificate(folder, "broker-1")
    assert new.not_valid_after_utc == NOW + timedelta(days=340) + YEAR
    assert new.serial_number != old.serial_number
    assert (new.subject, list(new.extensions)) == (old.subject, list(old.extensions))
    assert renew_at(folder, NOW + timedelta(days=340), everyone=True) == [
        "broker-1",
        "alice",
        "bob",
    ]
    assert contents(folder, "key") == keys


def test_a_renewed_authority_still_vouches_for_what_it_signed(folder: CertificateFolder) -> None:
    issue(folder)
    late = NOW + 10 * YEAR - timedelta(days=60)
    issue(folder, "broker-1", now=late)
    old = certificate(folder, "broker-1")
    assert old.not_valid_after_utc == NOW + 10 * YEAR  # not after its authority
    assert renew_at(folder, late + timedelta(days=40)) == ["ca", "broker-1", "clients-ca"]
    old.verify_directly_issued_by(certificate(folder, "ca"))
    assert certificate(folder, "broker-1").not_valid_after_utc == late + timedelta(days=40) + YEAR


def test_an_expired_authority_signs_nothing(folder: CertificateFolder) -> None:
    issue(folder)
    with pytest.raises(ConfigError, match="has expired; 'ottla certs renew'"):
        issue(folder, "alice", now=NOW + 11 * YEAR)


def test_the_list_shows_kinds_ends_and_names(folder: CertificateFolder) -> None:
    issue(folder, "alice", "broker-1,10.0.0.1")
    found = certificates(folder)
    assert [(one.name, one.kind, one.names) for one in found] == [
        ("ca", Kind.AUTHORITY, ()),
        ("clients-ca", Kind.AUTHORITY, ()),
        ("broker-1", Kind.NODE, ("broker-1", "10.0.0.1", "node-1")),
        ("alice", Kind.CLIENT, ()),
    ]
    assert [one.expires for one in found] == [NOW + 10 * YEAR] * 2 + [NOW + YEAR] * 2


def test_damaged_files_are_named(folder: CertificateFolder) -> None:
    with pytest.raises(ConfigError, match=r"cannot use the folder .*/certs"):
        renew_at(folder, NOW)
    issue(folder, "alice")
    key = folder.file("ca", "key")
    good = key.read_bytes()
    for content, fault in (
        (b"", "must contain an EC key"),
        (folder.file("alice", "key").read_bytes(), "does not belong to"),
        (None, "is missing"),
    ):
        key.unlink()
        if content is not None:
            key.write_bytes(content)
        with pytest.raises(ConfigError, match=rf"ca\.key {fault}"):
            issue(folder, "bob")
        key.write_bytes(good)
    folder.file("alice", "pem").write_bytes(b"nothing")
    with pytest.raises(ConfigError, match=r"alice\.pem contains no certificate"):
        certificates(folder)
