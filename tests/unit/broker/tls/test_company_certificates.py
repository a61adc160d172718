"""Intermediate authorities, revocation lists and cipher suites, with handshakes in memory."""

from __future__ import annotations

import codecs
import contextlib
import ssl
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from broker.api.network.settings import ClientTlsSettings
from broker.rpc.settings import LocalNode, NodeTlsSettings
from broker.rpc.tls import check_node_tls, load_node_tls, quorum_tls
from broker.tls import certificates, peers
from ottla.client.settings.cluster_settings import security_of
from ottla.core.errors import ConfigError
from tests.support.security.company import P256, Company

pytestmark = pytest.mark.process

NODE = LocalNode(1, "127.0.0.1", is_broker=True, has_other_voters=True)
TLS_1_2, TLS_1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


@pytest.fixture(scope="module")
def company(tmp_path_factory: pytest.TempPathFactory) -> Company:
    company = Company(tmp_path_factory.mktemp("company"))
    company.node("node-1", 1)
    company.node("node-2", 2)
    company.node("employee", 2, signer="laptops")
    company.issue("alice", "users")
    company.issue("bob", "users")
    return company


def for_clients(company: Company, authority: str = "users.crt", **more) -> ClientTlsSettings:
    files = (company.path("node-1.pem"), company.path("node-1.key"))
    return ClientTlsSettings(*files, None, company.path(authority), "required", **more)


def for_nodes(company: Company, name="node-1", authority="nodes.crt", **more) -> NodeTlsSettings:
    return NodeTlsSettings(*map(company.path, (f"{name}.pem", f"{name}.key", authority)), **more)


def connect(serving, dialing, session=None) -> SimpleNamespace:
    """Both ends of a connection, and the `fault` for which one of them has refused it."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(to_server, to_client, server_side=True)
    client = dialing.wrap_bio(to_client, to_server, server_hostname="127.0.0.1", session=session)
    waiting, fault = [client, server], None
    try:
        while waiting:
            side = waiting.pop(0)
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                waiting.append(side)
        with contextlib.suppress(ssl.SSLWantReadError):
            client.read()  # tickets
    except ssl.SSLError as error:
        fault = str(error)
    return SimpleNamespace(client=client, server=server, fault=fault)


def test_an_intermediate_authority_admits_its_own_certificates_only(company: Company) -> None:
    settings = for_clients(company)
    assert settings.check("127.0.0.1") == []
    assert connect(settings.context(), company.client("alice")).fault is None
    assert "VERIFY_FAILED" in connect(settings.context(), company.client("employee")).fault
    (warning,) = for_clients(company, "users.pem").check("127.0.0.1")
    assert "all certificates below the upper one are users" in warning


@pytest.mark.parametrize("authority", ["nodes.crt", "nodes.pem"])
def test_nodes_refuse_a_sibling_also_if_their_file_contains_the_root(company, authority) -> None:
    settings = for_nodes(company, authority=authority)
    assert len(check_node_tls(settings, NODE)) == (authority == "nodes.pem")
    tls = load_node_tls(settings)
    assert connect(tls.current().listening, company.client("node-2")).fault is None
    assert connect(tls.current().listening, company.client("employee")).fault
    sibling = load_node_tls(for_nodes(company, "employee", "root.crt")).current()
    assert connect(sibling.listening, tls.current().dialling).fault


def test_a_caller_of_the_quorum_gains_nothing_by_sending_the_right_authority(company) -> None:
    fault_of = quorum_tls(load_node_tls(for_nodes(company, authority="nodes.pem"))).fault_of
    assert fault_of(company.read("node-2.crt")) is None
    shown = company.read("employee.crt") + company.read("nodes.crt") + company.read("laptops.pem")
    assert "is from 'CN=laptops,O=Example'" in fault_of(shown)


@pytest.mark.parametrize(
    ("key", "extension", "fault"),
    [
        (("ed25519",), "keyUsage=digitalSignature", "Ed25519 keys"),
        (("ec", "-pkeyopt", "ec_paramgen_curve:P-521"), "keyUsage=digitalSignature", "secp521r1"),
        (P256, "extendedKeyUsage=serverAuth", "lacks clientAuth"),
        (P256, "extendedKeyUsage=clientAuth", "lacks serverAuth"),
        (P256, "keyUsage=keyAgreement", "lacks digitalSignature"),
    ],
)
def test_a_certificate_that_nodes_cannot_use_is_refused_whenever_it_is_loaded(
    company: Company, key, extension: str, fault: str, caplog: pytest.LogCaptureFixture
) -> None:
    company.node("changing", 1)
    settings = for_nodes(company, "changing")
    tls = load_node_tls(settings, NODE)
    company.node("changing", 1, extension, key=key)
    with pytest.raises(ConfigError, match=f"^internal.ssl.certificate.location: .*{fault}"):
        check_node_tls(settings, NODE)
    assert [tls.look() for _ in range(3)] == [False] * 3
    assert fault in caplog.text


@pytest.mark.parametrize(
    ("extension", "fault"),
    [
        ("nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0", "gRPC refuses it"),
        ("extendedKeyUsage=serverAuth", "'CN=limited,O=Example' lacks clientAuth"),
    ],
)
def test_an_authority_that_nodes_cannot_use_is_refused(company, extension, fault) -> None:
    company.issue("limited", "policy", "basicConstraints=critical,CA:TRUE", extension)
    company.node("below", 1, signer="limited")
    with pytest.raises(ConfigError, match=fault):
        check_node_tls(for_nodes(company, "below", "limited.crt"), NODE)


def test_a_certificate_must_name_the_node(company: Company) -> None:
    with pytest.raises(ConfigError, match="for node-2, not for node-1"):
        check_node_tls(for_nodes(company, "node-2"), NODE)
    company.issue("nameless", "nodes", "subjectAltName=IP:127.0.0.1")
    with pytest.raises(ConfigError, match="does not contain the DNS name node-1"):
        check_node_tls(for_nodes(company, "nameless"), NODE)
    broker = replace(NODE, has_other_voters=False)
    (warning,) = check_node_tls(for_nodes(company, "nameless"), broker)
    assert "which new clusters require" in warning


def test_a_renewal_that_peers_would_refuse_waits_until_the_old_certificate_expires(
    company: Company, caplog: pytest.LogCaptureFixture
) -> None:
    company.node("moving", 1)
    nodes = load_node_tls(for_nodes(company, "moving"), NODE)
    files = (company.path("moving.pem"), company.path("moving.key"))
    clients = ClientTlsSettings(*files).renewed(hosts=["127.0.0.1"])
    company.issue("moving", "nodes", "subjectAltName=DNS:node-1")
    for tls in (nodes, clients):
        caplog.clear()
        assert not any(tls.look() for _ in range(certificates.CHECKS_BEFORE_RELOAD_RETRY + 3))
        (message,) = caplog.messages
        assert "IP address mismatch" in message
        tls.expires_at = time.time()
        assert any(tls.look() for _ in range(certificates.CHECKS_BEFORE_RELOAD_RETRY))


@pytest.mark.parametrize("version", [TLS_1_2, TLS_1_3])
def test_an_expired_certificate_cannot_resume_a_session(company, monkeypatch, version) -> None:
    serving, dialing = for_clients(company).context(), company.client("alice")
    dialing.maximum_version = version
    first = connect(serving, dialing)
    second = connect(serving, dialing, first.client.session)
    assert (second.fault, second.server.session_reused) == (None, version == TLS_1_2)
    monkeypatch.setattr(peers, "time", SimpleNamespace(time=lambda: time.time() + 3 * 86_400))
    assert connect(serving, dialing, second.client.session).fault == "its certificate has expired"


def test_a_revoked_certificate_can_neither_connect_nor_resume(company: Company) -> None:
    path = company.join("live.crl", company.revocation_list("users"))
    settings = for_clients(company, revocation_list=path)
    revocations = peers.RevocationListMonitor(
        "clients", "ssl.crl.location", path, settings.authority
    )
    serving, alice = settings.context(revocations), company.client("alice")
    alice.maximum_version = TLS_1_2
    first = connect(serving, alice)
    assert first.fault is None
    company.join("live.crl", company.revocation_list("users", "alice"))
    assert [revocations.list.look() for _ in range(2)] == [False, True]
    resumed = connect(serving, alice, first.client.session)
    assert resumed.server.session_reused
    assert "ssl.crl.location revokes certificate" in resumed.fault
    Path(path).write_bytes(company.read("live.crl")[:-40])  # an interrupted download
    assert [revocations.list.look() for _ in range(2)] == [False, False]
    assert connect(serving, alice).fault == resumed.fault
    assert connect(serving, company.client("bob")).fault is None


@pytest.mark.parametrize("form", ["der", "windows", "stale", "several"])
def test_a_list_applies_in_each_of_its_forms(company: Company, form: str) -> None:
    data = company.read(company.revocation_list("users", "alice", is_stale=form == "stale"))
    if form == "der":
        data = x509.load_pem_x509_crl(data).public_bytes(Encoding.DER)
    elif form == "windows":
        data = codecs.BOM_UTF8 + data.replace(b"\n", b"\r\n")
    elif form == "several":
        data = company.read(company.revocation_list("laptops")) + b"A comment\n" + data
    (company.folder / "form.crl").write_bytes(data)
    settings = for_clients(company, revocation_list=company.path("form.crl"))
    assert len(settings.check("127.0.0.1")) == (form == "stale")
    serving = settings.renewed().current()
    assert "revokes" in connect(serving, company.client("alice")).fault
    assert connect(serving, company.client("bob")).fault is None


def test_a_revoked_intermediate_takes_its_certificates_with_it(company: Company) -> None:
    path = company.path(company.revocation_list("policy", "laptops"))
    serving = for_clients(company, "root.crt", revocation_list=path).renewed().current()
    assert "revokes" in connect(serving, company.client("employee")).fault
    assert connect(serving, company.client("alice")).fault is None  # its authority has no list


def test_a_list_that_would_revoke_nothing_is_reported(company: Company, tmp_path: Path) -> None:
    def check(path: str) -> list[str]:
        return for_clients(company, revocation_list=path).check("127.0.0.1")

    other = Company(tmp_path)
    with pytest.raises(ConfigError, match="is not signed by the authority in"):
        check(other.path(other.revocation_list("users")))
    with pytest.raises(ConfigError, match="is incomplete or no revocation list"):
        check(company.path("users.crt"))
    with pytest.raises(ConfigError, match="^ssl.crl.location: cannot read /nowhere"):
        check("/nowhere")
    (warning,) = check(company.path(company.revocation_list("laptops")))
    assert "no list in" in warning


def test_nodes_refuse_a_revoked_node(company: Company) -> None:
    path = company.path(company.revocation_list("nodes", "node-2"))
    tls = load_node_tls(for_nodes(company, revocation_list=path))
    revoked = load_node_tls(for_nodes(company, "node-2")).current()
    assert "revokes" in connect(tls.current().listening, revoked.dialling).fault
    assert "revokes" in connect(revoked.listening, tls.current().dialling).fault
    assert "revokes" in quorum_tls(tls).fault_of(company.read("node-2.crt"))
    with pytest.raises(ConfigError, match="nodes cannot use .* revokes"):
        load_node_tls(for_nodes(company, "node-2", revocation_list=path))


@pytest.mark.parametrize(
    ("settings", "newest", "oldest"),
    [
        ({"protocols": ("TLSv1.3",)}, "TLS_AES_256_GCM_SHA384", None),
        ({"suites": ("TLS_AES_256_GCM_SHA384",)}, "TLS_AES_256_GCM_SHA384", None),
        (
            {"protocols": ("TLSv1.2", "TLSv1.1")},
            "ECDHE-ECDSA-AES256-GCM-SHA384",
            "ECDHE-ECDSA-AES256-GCM-SHA384",
        ),
        (
            {"suites": ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_RSA_WITH_AES_256_CBC_SHA")},
            "ECDHE-ECDSA-AES128-SHA256",
            "ECDHE-ECDSA-AES128-SHA256",
        ),
        (
            {"suites": ("TLS_AES_256_GCM_SHA384", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256")},
            "TLS_AES_256_GCM_SHA384",
            "ECDHE-ECDSA-CHACHA20-POLY1305",
        ),
        (
            {"suites": ("ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES128-GCM-SHA256",)},
            "ECDHE-ECDSA-AES128-GCM-SHA256",
            "ECDHE-ECDSA-AES128-GCM-SHA256",
        ),
    ],
)
def test_clients_get_the_chosen_protocols_and_suites(company, settings, newest, oldest) -> None:
    tls = for_clients(company, **settings).renewed(hosts=["127.0.0.1"])
    assert (tls.faults, tls.expires_at is None) == ([], False)
    for version, expected in ((TLS_1_3, newest), (TLS_1_2, oldest)):
        dialing = company.client("alice")
        dialing.maximum_version = version
        link = connect(tls.current(), dialing)
        assert (None if link.fault else link.client.cipher()[0]) == expected


def test_a_suite_of_tls_1_3_that_is_not_listed_is_refused(company: Company) -> None:
    serving = for_clients(company, suites=("TLS_AES_256_GCM_SHA384",)).context()
    with pytest.raises(ssl.SSLError, match="TLS_AES_128_GCM_SHA256, which ssl.cipher.suites lacks"):
        serving.check(SimpleNamespace(cipher=lambda: ("TLS_AES_128_GCM_SHA256", "TLSv1.3", 128)))


@pytest.mark.parametrize(
    ("settings", "fault"),
    [
        ({"protocols": ("TLS1.3",)}, "'TLS1.3' is not one of TLSv1.2, TLSv1.3"),
        ({"protocols": ("TLSv1.1",)}, "name at least one of"),
        ({"suites": ("TLS_RSA_WITH_NULL_SHA",)}, "unknown or too weak"),
        ({"suites": ("TLS_AES_128_GCM_SHA256",)}, "must contain TLS_AES_256_GCM_SHA384"),
        ({"suites": ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",)}, "no suite fits the key"),
        ({"suites": ("TLS_AES_256_GCM_SHA384",), "protocols": ("TLSv1.2",)}, "no suite of TLSv1.2"),
    ],
)
def test_protocols_and_suites_that_cannot_work_are_refused(company, settings, fault) -> None:
    with pytest.raises(ConfigError, match=fault):
        for_clients(company, **settings).check("127.0.0.1")


@pytest.mark.parametrize(
    ("certificate", "key", "fault"),
    [
        ("reversed.pem", "node-1.key", "reversed.pem has the wrong order"),
        ("own.der", "node-1.key", "own.der is DER"),
        ("own.p12", "node-1.key", "own.p12 is PKCS #12"),
        ("cut.pem", "node-1.key", "cut.pem is damaged"),
        ("node-1.pem", "key.der", "key.der is DER"),
        ("node-1.pem", "locked.key", "locked.key is encrypted"),
        ("node-1.pem", "node-1.crt", "node-1.crt contains no private key"),
        ("node-1.pem", "absent.key", "cannot read [^ ]*absent.key: No such file"),
    ],
)
def test_an_unusable_file_is_named_with_its_cause(unusable, certificate, key, fault) -> None:
    certificate, key = unusable.path(certificate), unusable.path(key)
    with pytest.raises(ConfigError, match=fault):
        ClientTlsSettings(certificate, key).check("127.0.0.1")
    with pytest.raises(ConfigError, match=fault):
        load_node_tls(NodeTlsSettings(certificate, key, unusable.path("nodes.crt")))
    with pytest.raises(ConfigError, match=fault):
        security_of({"tls_cert": certificate, "tls_key": key}, input, print)


@pytest.fixture(scope="module")
def unusable(company: Company) -> Company:
    company.join("reversed.pem", "nodes.crt", "node-1.crt")
    (company.folder / "cut.pem").write_bytes(company.read("node-1.crt")[:200])
    for command in (
        "x509 -in node-1.crt -outform DER -out own.der",
        "pkcs12 -export -in node-1.crt -inkey node-1.key -passout pass:x -out own.p12",
        "pkey -in node-1.key -outform DER -out key.der",
        "pkey -in node-1.key -aes256 -passout pass:secret -out locked.key",
    ):
        company.openssl(*command.split())
    return company


def test_a_renewal_without_its_intermediates_is_not_used(company: Company, caplog) -> None:
    files = company.join("live.pem", "node-1.pem"), company.join("live.key", "node-1.key")
    tls = ClientTlsSettings(*files).renewed(hosts=["127.0.0.1"])
    company.join("live.key", "node-2.key")
    company.join("live.pem", "node-2.crt")
    assert [tls.look() for _ in range(2)] == [False, False]
    assert "lacks the intermediate authorities" in caplog.text
    assert connect(tls.current(), company.client("alice")).fault is None
    company.join("live.pem", "node-2.pem")
    assert [tls.look() for _ in range(2)] == [False, True]


def test_a_certificate_expires_with_its_authority(company: Company) -> None:
    company.issue("lasting", "nodes", "subjectAltName=IP:127.0.0.1", days=300)
    key = company.path("lasting.key")
    for tls in (
        ClientTlsSettings(company.path("lasting.pem"), key).renewed(),
        load_node_tls(NodeTlsSettings(company.path("lasting.crt"), key, company.path("nodes.crt"))),
    ):
        assert tls.expires_at == pytest.approx(time.time() + 2 * 86_400, abs=3_600)


def test_an_older_list_readmits_nobody(company: Company, caplog) -> None:
    path = company.join("back.crl", company.revocation_list("users", "alice"))
    revocations = peers.RevocationListMonitor(
        "clients", "ssl.crl.location", path, company.path("users.crt")
    )
    revocations._is_running = True
    serving = for_clients(company).context(revocations)
    company.join("back.crl", company.revocation_list("users", "bob", is_stale=True))
    assert [revocations.list.look() for _ in range(2)] == [False, True]
    assert "is older than the one in use" in caplog.text
    for name in ("alice", "bob"):
        assert "revokes" in connect(serving, company.client(name)).fault
    company.join("back.crl", company.revocation_list("laptops"))
    assert [revocations.list.look() for _ in range(2)] == [False, True]
    assert "has lost the list" in caplog.text
