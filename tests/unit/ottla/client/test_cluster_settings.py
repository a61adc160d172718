from __future__ import annotations

import os
import ssl
from pathlib import Path

import pytest

from ottla.client.settings.cluster_settings import (
    ClusterSettings,
    from_variables,
    merged,
    read_client_file,
    read_clusters_file,
    read_secret,
    security_of,
)
from ottla.core.errors import ConfigError


def never(text: str) -> str:
    raise AssertionError(text)


def silent(_: str) -> None:
    pass


def test_files_name_clusters_and_paths_beside_them(tmp_path: Path) -> None:
    file = tmp_path / "clusters.toml"
    file.write_bytes(
        b"\xef\xbb\xbf[staging]\r\nbootstrap = 'a:1,b:1'\r\nuser = 'alice'\r\n"
        b"password_file = 'alice.password'\r\ntls_ca = '/etc/ca.pem'\r\n\r\n[open]\r\ntls = true"
    )
    assert read_clusters_file(file) == {
        "staging": {
            "bootstrap": "a:1,b:1",
            "user": "alice",
            "password_file": str(tmp_path / "alice.password"),
            "tls_ca": "/etc/ca.pem",
        },
        "open": {"tls": True},
    }
    (tmp_path / "client.toml").write_text("token_file = '~/token'")
    assert read_client_file(tmp_path / "client.toml") == {"token_file": str(Path.home() / "token")}
    assert read_client_file(tmp_path / "none") == {}


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("bootstrap = 'a:1'", "'bootstrap' must be in the table of a cluster"),
        ("[a]\npassword = 'hidden'", "into a file of its own"),
        ("[a]\nusr = 'hidden'", r"\[a\]: there is no setting 'usr'; known are bootstrap, user"),
        ("[a]\ncluster = 'hidden'", "no setting 'cluster'"),
        ("[a]\nuser = 1", "the value of user must be text in quotes"),
        ("[a]\nuser = ''", "the value of user must be text in quotes"),
        ("[a]\ntls = 'yes'", "the value of tls must be true or false"),
        ("[a]\nuser = hidden", "is not valid TOML: .*line 2"),
    ],
)
def test_faults_of_a_file_are_named_without_its_values(
    tmp_path: Path, text: str, words: str
) -> None:
    (tmp_path / "clusters.toml").write_text(text)
    with pytest.raises(ConfigError, match=words) as wrong:
        read_clusters_file(tmp_path / "clusters.toml")
    assert "hidden" not in str(wrong.value)


def test_variables() -> None:
    found = from_variables(
        {"OTTLA_USER": "alice", "OTTLA_TLS_CA": "", "OTTLA_TLS": "True", "USER": "root"}
    )
    assert found == {"user": "alice", "tls": True}
    assert from_variables({"OTTLA_TLS": "0"}) == {"tls": False}
    with pytest.raises(ConfigError, match="true or false"):
        from_variables({"OTTLA_TLS": "maybe"})


@pytest.mark.parametrize(
    ("layers", "result"),
    [
        ([{"user": "a"}, {"sasl_mechanism": "PLAIN"}], {"user": "a", "sasl_mechanism": "PLAIN"}),
        ([{"user": "a"}, {"user": "b", "password_file": "b.pw"}], {"user": "a"}),
        ([{"token_file": "t"}, {"user": "b", "password_file": "b.pw"}], {"token_file": "t"}),
        ([{"password_file": "p"}, {"user": "b"}], {"user": "b", "password_file": "p"}),
        ([{"tls_cert": "a"}, {"tls_cert": "b", "tls_key": "b.key"}], {"tls_cert": "a"}),
        ([{"tls_cert": "a"}, {}, {"tls_ca": "ca"}], {"tls_cert": "a", "tls_ca": "ca"}),
    ],
)
def test_a_secret_is_never_combined_with_the_name_of_another(
    layers: list[ClusterSettings], result: ClusterSettings
) -> None:
    assert merged(*layers) == result


def test_the_identity_of_a_user(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("pass word \n")
    file.chmod(0o600)
    found = security_of({"user": "alice", "password_file": str(file)}, never, never_warn)
    assert found is not None
    assert (found.user, found.password, found.mechanism) == ("alice", "pass word ", "SCRAM-SHA-512")
    found = security_of({"user": "bob", "sasl_mechanism": "plain"}, str.upper, silent)
    assert found is not None
    assert (found.password, found.mechanism) == ("BOB", "PLAIN")
    assert security_of({"bootstrap": "a:1", "sasl_mechanism": "PLAIN"}, never, silent) is None


def never_warn(text: str) -> None:
    raise AssertionError(text)


def test_a_token_is_read_again_each_time(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("first")
    found = security_of({"token_file": str(file)}, never, silent)
    assert found is not None
    assert callable(found.token)
    assert found.token() == "first"
    file.write_text("second\n")
    assert found.token() == "second"


@pytest.mark.parametrize(
    "data",
    [
        b"secret\n\n",
        b"\r\nsecret\r\n \t\r\n",
        b"secret",
        b"secret\n",
        b"secret\r\n",
        b"\xef\xbb\xbfsecret\n",
    ],
)
def test_a_password_file_from_any_editor(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "password").write_bytes(data)
    assert read_secret(str(tmp_path / "password"), silent) == "secret"


@pytest.mark.parametrize(
    "data",
    [b"", b"\n", b"secret\nsecond\n", b"secr\xe9t", "secret".encode("utf-16-le"), b"s" * 70_000],
)
def test_a_file_that_holds_no_password_is_refused_without_showing_it(
    tmp_path: Path, data: bytes
) -> None:
    (tmp_path / "file").write_bytes(data)
    with pytest.raises(ConfigError) as refused:
        read_secret(str(tmp_path / "file"), silent)
    assert not {"secr", "0xE9", "second"} & set(str(refused.value).split())
    with pytest.raises(ConfigError, match="cannot read .*none: No such file"):
        read_secret(str(tmp_path / "none"), silent)


def test_a_password_that_others_can_read_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("secret")
    warnings: list[str] = []
    for mode in (0o600, 0o640, 0o604, 0o400):
        file.chmod(mode)
        assert read_secret(str(file), warnings.append) == "secret"
    assert warnings == [f"Others can read {file}; 'chmod 600 {file}' prevents it."] * 2


@pytest.mark.parametrize(("mode", "warning_count"), [(0o440, 0), (0o444, 1)])
def test_the_group_may_read_a_password_on_a_read_only_mount(
    mode, warning_count, tmp_path, monkeypatch
):
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result([os.ST_RDONLY] * 10))
    (file := tmp_path / "password").write_text("secret")
    file.chmod(mode)
    warnings: list[str] = []
    read_secret(str(file), warnings.append)
    assert len(warnings) == warning_count


def test_a_password_may_come_from_a_pipe() -> None:
    reader, writer = os.pipe()
    os.write(writer, b"secret\n")
    os.close(writer)
    assert read_secret(f"/dev/fd/{reader}", never_warn) == "secret"
    os.close(reader)


def test_tls(tmp_path: Path) -> None:
    assert security_of({"tls": False}, never, silent) is None
    found = security_of({"tls": True}, never, silent)
    assert found is not None
    assert found.mechanism is None
    assert isinstance(found.tls, ssl.SSLContext)
    missing = str(tmp_path / "ca.pem")
    with pytest.raises(ConfigError, match=r"cannot use .*ca\.pem for TLS: No such file"):
        security_of({"tls_ca": missing}, never, silent)
    (tmp_path / "ca.pem").write_text("no certificate")
    with pytest.raises(ConfigError, match="contains no certificate in PEM"):
        security_of({"tls_ca": missing}, never, silent)
    (tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----", "utf-16")
    with pytest.raises(ConfigError, match="is UTF-16; save it as UTF-8"):
        security_of({"tls_ca": missing}, never, silent)
    authorities = ssl.get_default_verify_paths().cafile
    if authorities:
        assert security_of({"tls_ca": authorities}, never, silent) is not None
