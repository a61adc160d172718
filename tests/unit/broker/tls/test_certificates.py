from __future__ import annotations

import asyncio
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from broker.api.network.settings import ClientTlsSettings
from broker.api.network.tls import server_context
from broker.rpc.settings import NodeTlsSettings
from broker.rpc.tls import load_node_tls, quorum_tls
from broker.tls import certificates
from broker.tls.certificates import ReloadingPemValue, expiry_timestamp, file_fingerprint
from ottla.core.errors import ConfigError
from tests.support.security.certificates import Authority, Signed


class Files:
    """Files of a certificate and a key, which belong together if they have the same text."""

    def __init__(self) -> None:
        self.texts = {"certificate": "a", "key": "a"}
        self.marks = {"certificate": 1, "key": 1}
        self.reads = 0
        self.on_read: Callable[[], None] = lambda: None
        self.renewed = ReloadingPemValue("clients", tuple(self.marks), self.load, self.mark_of)

    def write(self, name: str, text: str) -> None:
        self.texts[name] = text
        self.marks[name] += 1

    def mark_of(self, name: str) -> tuple[int, ...]:
        return (self.marks[name],)

    def load(self) -> tuple[str, float]:
        self.reads += 1
        certificate, key = self.texts.values()
        self.on_read()
        if certificate != key:
            raise ConfigError("certificate and key do not belong together")
        return certificate, 1.0


def test_files_that_stay_the_same_are_read_once() -> None:
    files = Files()
    assert [files.renewed.look() for _ in range(3)] == [False] * 3
    assert files.reads == 1


def test_changed_files_are_read_when_they_were_the_same_for_two_looks() -> None:
    files = Files()
    files.write("certificate", "b")
    assert not files.renewed.look()
    files.write("key", "b")  # a tool writes one after the other
    assert not files.renewed.look()
    assert files.reads == 1
    assert files.renewed.look()
    assert files.renewed.current() == "b"
    assert not files.renewed.look()


def test_files_that_do_not_fit_change_nothing_until_the_next_change(
    caplog: pytest.LogCaptureFixture,
) -> None:
    files = Files()
    files.write("certificate", "b")
    assert [files.renewed.look() for _ in range(5)] == [False] * 5
    assert files.renewed.current() == "a"
    assert files.reads == 2
    assert caplog.messages == [
        "the certificate for clients stays the old one until the files change again: "
        "certificate and key do not belong together"
    ]
    files.write("key", "b")
    assert [files.renewed.look() for _ in range(2)] == [False, True]
    assert files.renewed.current() == "b"


def test_a_file_that_changes_while_it_is_read_is_read_again(
    caplog: pytest.LogCaptureFixture,
) -> None:
    files = Files()
    files.write("certificate", "b")
    files.on_read = lambda: files.write("key", "b")
    assert not files.renewed.look()
    assert not files.renewed.look()
    files.on_read = lambda: None
    assert [files.renewed.look() for _ in range(2)] == [False, True]
    assert files.renewed.current() == "b"
    assert caplog.messages == []


def test_a_new_certificate_that_cannot_be_used_yet_is_tried_again(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    files = Files()
    files.write("certificate", "b")
    files.write("key", "b")
    used: list[str] = []

    async def use(value: str) -> None:
        used.append(value)
        if len(used) == 1:
            raise OSError("too many open files")
        raise asyncio.CancelledError

    monkeypatch.setattr(certificates, "CHECK_INTERVAL_SECONDS", 0)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(files.renewed.run(use))
    assert used == ["b", "b"]
    assert caplog.messages == [
        "cannot use the new certificate for clients yet: too many open files"
    ]


def test_each_way_to_replace_a_file_is_seen(tmp_path: Path) -> None:
    for version in ("1", "2"):
        (tmp_path / version).mkdir()
        (tmp_path / version / "tls.crt").write_text("same size")
    link, path = tmp_path / "data", tmp_path / "tls.crt"
    link.symlink_to("1")
    path.symlink_to("data/tls.crt")  # as Kubernetes mounts a secret
    marks = [file_fingerprint(str(path))]
    (tmp_path / "new").symlink_to("2")
    os.replace(tmp_path / "new", link)
    marks.append(file_fingerprint(str(path)))
    (tmp_path / "renamed").write_text("same size")
    os.replace(tmp_path / "renamed", path)
    marks.append(file_fingerprint(str(path)))
    path.write_text("in place")
    marks.append(file_fingerprint(str(path)))
    path.unlink()
    marks.append(file_fingerprint(str(path)))
    assert len(set(marks)) == 5
    assert marks[-1] is None


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.mark.process
def test_the_time_at_which_a_certificate_expires(authority: Authority) -> None:
    for days in (2, 40, 0):  # the last one has expired
        signed = authority.sign(f"days-{days}", days=days)
        context = server_context(
            certificate=str(signed.certificate),
            key=str(signed.key),
            ca=str(signed.authority),
            client_auth="required",
        )
        found = expiry_timestamp(context, str(signed.certificate))
        assert found == pytest.approx(time.time() + days * 86_400, abs=60)


def copied(signed: Signed, folder: Path) -> Signed:
    """The same files under fixed names in `folder`, which a test replaces."""
    return Signed(
        *(
            Path(shutil.copy(source, folder / name))
            for name, source in (
                ("ca.pem", signed.authority),
                ("tls.pem", signed.certificate),
                ("tls.key", signed.key),
            )
        )
    )


@pytest.mark.process
def test_the_certificate_for_clients_follows_its_files(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files = copied(authority.sign("first"), tmp_path)
    settings = ClientTlsSettings(certificate=str(files.certificate), key=str(files.key))
    renewed = settings.renewed()
    first = renewed.current()
    files.certificate.write_text("no PEM")
    assert [renewed.look() for _ in range(3)] == [False] * 3
    assert renewed.current() is first
    assert len(caplog.messages) == 1
    assert str(files.certificate) in caplog.text
    copied(authority.sign("second"), tmp_path)
    assert [renewed.look() for _ in range(2)] == [False, True]
    assert renewed.current() is not first


@pytest.mark.process
def test_everything_between_nodes_follows_the_same_files(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files = copied(authority.sign("first"), tmp_path)
    renewed = load_node_tls(
        NodeTlsSettings(
            certificate=str(files.certificate),
            key=str(files.key),
            authority=str(files.authority),
        )
    )
    first, quorum = renewed.current(), quorum_tls(renewed)
    assert quorum is not None
    assert quorum.pem() is first.pem
    files.authority.write_text("no PEM")
    assert [renewed.look() for _ in range(2)] == [False] * 2
    assert str(files.authority) in caplog.text
    copied(authority.sign("second"), tmp_path)
    assert [renewed.look() for _ in range(2)] == [False, True]
    second = renewed.current()
    assert quorum.pem().certificate == files.certificate.read_bytes()
    assert second.listening is not first.listening
    assert second.dialling is not first.dialling
    assert second.credentials is not first.credentials


def test_without_tls_between_nodes_there_is_nothing_to_look_at() -> None:
    renewed = load_node_tls(NodeTlsSettings())
    assert renewed.current().listening is None
    assert quorum_tls(renewed) is None
    assert renewed.expires_at is None
    asyncio.run(renewed.run())


def test_refused_files_are_a_warning_until_they_fit() -> None:
    files = Files()
    files.write("certificate", "b")
    files.renewed.look(), files.renewed.look()
    (problem,) = files.renewed.problems()
    assert problem.is_warning
    assert problem.cause.endswith("certificate and key do not belong together")
    files.write("key", "b")
    files.renewed.look(), files.renewed.look()
    assert not [*files.renewed.problems()]
