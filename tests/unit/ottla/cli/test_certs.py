from __future__ import annotations

import subprocess
import sys
import tomllib
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509

from broker.tls.revocation import read_revocation_list
from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.issuing import revoke
from ottla.core.errors import ConfigError
from tests.support.client.command_line import CommandLine


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path / "certs"


def test_create_prints_the_settings_with_files_that_exist(ottla: CommandLine, folder: Path) -> None:
    done = ottla("certs", "create", "--node", "broker-1,127.0.0.1", "--client", "alice")
    assert done.code == 0, done.errors
    _, node, client, _ = done.text.split("\n\n")
    settings = tomllib.loads(node)
    assert settings["node.id"] == 1
    assert settings["listeners"] == ["SSL://broker-1:9092"]
    assert settings["internal.ssl.ca.location"] == str(folder / "ca.pem")
    properties = dict(line.split("=") for line in client.splitlines()[1:])
    assert properties["ssl.ca.location"] == str(folder / "ca.pem")
    named = [*settings.items(), *properties.items()]
    files = [value for name, value in named if name.endswith(".location")]
    assert len(files) == 11
    assert all(Path(file).is_file() for file in files)


def test_list_and_renew_show_each_certificate(ottla: CommandLine) -> None:
    ottla("certs", "create", "--node", "7=kafka", "--client", "alice", "--days", "20")
    rows = [line.split() for line in ottla("certs", "list").lines]
    assert [(row[0], row[1]) for row in rows[2:]] == [
        ("ca", "authority"),
        ("clients-ca", "authority"),
        ("kafka", "node"),
        ("alice", "client"),
    ]
    assert rows[4][3:] == ["19", "kafka,", "node-7"]
    assert ottla("certs", "renew", "--json").json == {"renewed": ["kafka", "alice"]}
    assert "No certificate expires within 30 days" in ottla("certs", "renew").text
    listed = ottla("certs", "list", "--json").json
    assert listed[2]["names"] == ["kafka", "node-7"]


def test_a_dry_run_writes_nothing(ottla: CommandLine, folder: Path) -> None:
    done = ottla("certs", "create", "--client", "alice", "--dry-run")
    assert done.text == f"Would create in {folder}: ca, clients-ca, alice\n"
    assert not folder.exists()
    ottla("certs", "create", "--client", "alice")
    before = (folder / "alice.pem").read_bytes()
    done = ottla("certs", "renew", "--all", "--dry-run", "--json")
    assert done.json == {"would_renew": ["alice"]}
    assert (folder / "alice.pem").read_bytes() == before


@pytest.mark.parametrize(
    ("arguments", "fault"),
    [
        (("--node", "kafka"), "1=kafka"),
        (("--client", "a/b"), "'a/b' is not a name"),
        (("--node", "broker-1", "--client", "broker-1"), "given twice"),
    ],
)
def test_wrong_names_are_wrong_usage(
    ottla: CommandLine, folder: Path, arguments: tuple[str, ...], fault: str
) -> None:
    done = ottla("certs", "create", *arguments)
    assert done.code == 2
    assert fault in done.errors
    assert not folder.exists()


def test_without_the_library_the_command_says_what_to_install(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "cryptography", None)
    for command in ("create", "renew", "list"):
        done = ottla("certs", command)
        assert done.code == 1
        assert "cryptography>=" in done.errors


@pytest.mark.process
def test_other_commands_do_not_load_the_library() -> None:
    program = (
        "import sys; from ottla.cli.main import build_app; build_app(); "
        "sys.exit('cryptography' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


def test_revoke_lists_every_certificate_that_the_key_has_had(ottla: CommandLine) -> None:
    def serial(name: str) -> int:
        return x509.load_pem_x509_certificate(Path(f"certs/{name}.pem").read_bytes()).serial_number

    def revoked() -> set[int]:
        found = read_revocation_list(
            "ssl.crl.location", "certs/revoked.crl", "certs/clients-ca.pem"
        )
        assert found.warnings == ()
        return {number for _, number in found.revoked}

    ottla("certs", "create", "--node", "node-1", "--client", "alice", "--client", "bob")
    Path("certs/serials.txt").unlink()  # as in a folder of an earlier release
    serials, key = {serial("alice")}, Path("certs/alice.key").read_bytes()
    ottla("certs", "renew", "--all")
    serials.add(serial("alice"))
    assert ottla("certs", "revoke", "alice", "--json").json == {"would_revoke": ["alice"]}
    assert revoked() == set()
    assert "Copy" in ottla("certs", "revoke", "alice", "--execute").text
    assert revoked() == serials
    ottla("certs", "create", "--client", "alice")
    assert Path("certs/alice.key").read_bytes() != key
    assert revoked() == serials
    with pytest.raises(ConfigError, match="no certificate of a node or client 'ca'"):
        revoke(CertificateFolder(Path("certs")), ["bob", "ca"], datetime.now(UTC))
    assert revoked() == serials


def test_the_refusal_of_a_replacement_names_a_command_that_permits_it(ottla: CommandLine) -> None:
    create = ("certs", "create", "--out", "keys", "--node")
    ottla(*create, "3=old.test")
    advice = ottla(*create, "3=new.test").errors.split("'")[1]
    assert ottla(*advice.split()[1:]).code == 0
    assert ottla(*create, "3=new.test").code == 0


@pytest.mark.needs("git")
@pytest.mark.process
def test_git_adds_no_key_and_still_adds_the_users_own_files(ottla: CommandLine) -> None:
    Path(".gitignore").write_text("*.log")
    for name in ("a.log", "notes.txt"):
        Path(name).touch()
    for out in ("certs", "earlier", "."):
        assert ottla("certs", "create", "--out", out, "--client", "alice").code == 0
    Path("earlier/.gitignore").unlink()
    ottla("certs", "renew", "--out", "earlier")
    added = subprocess.getoutput("git init -q && git add . && git ls-files").split()
    assert "notes.txt" in added
    assert not [one for one in added if one.endswith((".key", ".log")) or one.startswith("certs/")]
