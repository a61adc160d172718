"""The command line of `ottla recover`: wrong usage, and which nodes it takes."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from broker.node.recovery.cli import app
from controller.quorum.replacement import read_voter_metadata
from ottla.core.errors import OttlaError
from storage.directories import marks
from storage.vfs import OsVfs


def node(folder: Path, node_id: int, roles: str = "broker,controller") -> str:
    """Write the settings and the log directory of a node. Returns the option that names it."""
    log = folder / f"log-{node_id}"
    log.mkdir()
    marks.write_meta_properties(
        OsVfs(), str(log), marks.MetaProperties("c", node_id, bytes([node_id] * 16))
    )
    file = folder / f"{node_id}.toml"
    file.write_text(
        f'"node.id" = {node_id}\n"cluster.id" = "c"\n"process.roles" = "{roles}"\n'
        f'"log.dirs" = "{log}"\n"metadata.log.dir" = "{folder}/metadata-{node_id}"\n'
    )
    return f"--config={file}"


def recover(*arguments: str) -> Result:
    return CliRunner().invoke(app, arguments, catch_exceptions=False)


def test_only_the_first_controller_is_written_and_gets_the_added_user(tmp_path: Path) -> None:
    (tmp_path / "password").touch(0o600)
    (tmp_path / "password").write_text("secret\n")
    user = ("--add-user=admin", f"--password-file={tmp_path}/password")
    nodes = (node(tmp_path, 3, "broker"), node(tmp_path, 2), node(tmp_path, 1))
    assert "Controller 2 becomes" in recover("brokers", *nodes, *user, "--execute").output

    assert [path.name for path in tmp_path.glob("metadata-*")] == ["metadata-2"]
    stored = read_voter_metadata(OsVfs(), str(tmp_path / "metadata-2"))
    assert stored is not None
    assert {name for name, _ in stored.state.scram_credentials} == {"admin"}
    assert sorted(stored.state.brokers) == [1, 2, 3]


@pytest.mark.parametrize("option", ["--add-user=admin", "--prefer=orders", "--data=folder"])
def test_wrong_usage_is_refused(tmp_path: Path, option: str) -> None:
    assert recover("brokers", node(tmp_path, 1), option).exit_code == 2


def test_a_dry_run_writes_no_quorum(tmp_path: Path) -> None:
    assert "Nothing was changed" in recover("brokers", node(tmp_path, 1), "--dry-run").output
    assert not (tmp_path / "metadata-1").exists()


def test_a_broker_alone_is_told_to_export(tmp_path: Path) -> None:
    with pytest.raises(OttlaError, match="run 'ottla recover export' here"):
        recover("brokers", node(tmp_path, 1, "broker"))


def test_root_writes_nothing_to_the_folders_of_another_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    option = node(tmp_path, 1)
    if os.geteuid() == 0:
        os.chown(tmp_path / "log-1", 10001, 10001)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(OttlaError, match="run this command as that user"):
        recover("brokers", option, "--execute")
    assert [path.name for path in (tmp_path / "log-1").iterdir()] == ["meta.properties"]
