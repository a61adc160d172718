"""The folder of `ottla deploy init` in unit tests."""

from __future__ import annotations

from pathlib import Path

from cryptography import x509

from ottla.core.certificates.folder import CertificateFolder
from ottla.tools.deploy import cluster_folder, service
from ottla.tools.deploy.machine_folder import MachineFolder

CLUSTER = Path("ottla-cluster")
INIT = "init a.test b.test c.test"


def deploy_command(ottla, tmp_path, monkeypatch):
    """Runs `ottla deploy` in `tmp_path`. A line that is `refused` must change no file."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OTTLA_CLUSTERS_FILE", str(tmp_path / "clusters.toml"))
    monkeypatch.setattr(cluster_folder, "server_is_installed", lambda: False)
    monkeypatch.setattr(service, "accepts_connections", lambda address: address.host == "a.test")

    def run(line, *, refused=None):
        before = contents()
        done = ottla("deploy", *line.split())
        assert bool(done.code) == bool(refused), done.errors
        if refused:
            assert refused in done.errors
            assert "bug" not in done.errors
            assert contents() == before
        return done

    return run


def contents():
    return {one: one.is_file() and one.read_bytes() for one in Path().rglob("*")}


def machine(name):
    return MachineFolder.read(CLUSTER / "machines" / name)


def certificate(name):
    return x509.load_pem_x509_certificate(machine(name).files["node.pem"])


def revoked(name):
    lists = CertificateFolder(CLUSTER / "machines" / name).revocation_lists()
    return {entry.serial_number for one in lists for entry in one}
