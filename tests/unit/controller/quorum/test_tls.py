"""Which names a certificate proves, and when gRPC receives a new one."""

from __future__ import annotations

from types import SimpleNamespace

from controller.quorum import tls
from controller.quorum.tls import PemContents, QuorumTls, certificate_names


def test_the_common_name_counts_only_without_alternative_names() -> None:
    class Proved:
        def __init__(self, **names: list[bytes]) -> None:
            self._names = names

        def auth_context(self) -> dict[str, list[bytes]]:
            return self._names

    assert certificate_names(Proved(x509_common_name=[b"node-2"])) == {"node-2"}
    both = Proved(x509_common_name=[b"node-2"], x509_subject_alternative_name=[b"node-3"])
    assert certificate_names(both) == {"node-3"}
    assert certificate_names(Proved()) == set()


def test_the_name_of_a_node() -> None:
    assert QuorumTls(lambda: PemContents(b"", b"", b"")).name_of(2) == "node-2"


def test_grpc_replaces_its_tls_context_only_for_new_files_and_after_a_pause(monkeypatch) -> None:
    """A replacement beside another handshake crashes the process."""
    pauses: list[float] = []
    monkeypatch.setattr(tls, "time", SimpleNamespace(sleep=pauses.append))
    monkeypatch.setattr(tls.grpc, "dynamic_ssl_server_credentials", lambda _, fetch, **__: fetch)
    certificate = b"first"
    fetch = QuorumTls(lambda: PemContents(b"authority", certificate, b"key")).server_credentials()
    assert (fetch(), fetch(), pauses) == (None, None, [])
    certificate = b"second"
    assert fetch() is not None
    assert fetch() is None
    assert len(pauses) == 1
