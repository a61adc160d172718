"""Ottla's own calls between this checkout and the last release, with a command of each family."""

import json
import subprocess

import pytest

from tests.support.cluster.shell import first_port, plain_environment
from tests.upgrade.mixed_cluster import COMMAND_SECONDS_MAX, run_command
from tests.upgrade.releases import PRESENT, RELEASES, released


@pytest.mark.parametrize(("client", "server"), [("released", "present"), ("present", "released")])
def test_the_command_line_of_one_release_works_against_the_other(tmp_path, client, server):
    programs = {"released": released(RELEASES[-1]), "present": PRESENT}
    port, audit, data = first_port(1), tmp_path / "audit.log", f"--data={tmp_path / 'cluster'}"

    def ottla(command, code=0):
        done = subprocess.run(
            [programs[client], *command.split()],
            env=plain_environment() | {"OTTLA_BOOTSTRAP": f"127.0.0.1:{port}"},
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
        )
        assert done.returncode == code, done
        return " ".join((done.stdout + done.stderr).split())

    options = (f"--port={port}", f"--archive={tmp_path / 'archive'}", "--brokers=1")
    settings = (f"--set=audit.log.file={audit}", "--set=ottla.topic.undelete.ms=3600000")
    run_command(programs[server], "up", "--detach", data, *options, *settings)
    try:
        ottla("topic create orders")
        ottla("backup create first")
        assert "first" in ottla("backup list")
        assert "Nothing needs a confirmation" in ottla("clock confirm")
        assert '"state"' in ottla("healing status --json")
        assert "'east'" in ottla("mirror pause east", code=1)
        ottla("reassign rebalance")  # previews a goal
        assert '"directories"' in ottla("scrub status --json")
        ottla("user join ann analysts")
        assert "analysts" in ottla("user list")
        for command in ("add bo --generate", "add bo --generate", "remove bo --yes"):
            ottla(f"user {command}")
        ottla("schema list")  # asks for the registry's address
        ottla("leader elect --dry-run")  # asks whether topics are hidden
        ottla("topic delete orders")
        assert "orders" in ottla("topic list --deleted")
    finally:
        run_command(programs[server], "down", data)
    entries = [json.loads(line) for line in audit.read_text().splitlines()]
    assert {(one["api"], one["resource_type"], one["resource_name"]) for one in entries} >= {
        ("OTTLA_CALL", "ARCHIVE", "/archive/create"),
        ("OTTLA_CALL", "MIRROR", "/mirror/pause"),
        ("OTTLA_CALL", "USER", "ann"),
    }
