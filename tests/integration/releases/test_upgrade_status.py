"""`ottla upgrade status` in a cluster with a controller that is no broker."""

from __future__ import annotations

import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

from ottla import __version__
from ottla.testing import Cluster
from ottla.tools.local.plan import to_toml
from tests.support.cluster.shell import run_in_child
from tests.support.waiting import attempts

SECONDS_MAX = 60


def status(cluster: Cluster) -> dict[int, Any]:
    done = run_in_child("upgrade", "status", "--json", "--bootstrap", cluster.bootstrap, code=0)
    return {one["node"]: one for one in done.json["nodes"]}


def test_the_status_shows_the_version_of_a_controller_that_is_no_broker(tmp_path: Path) -> None:
    with Cluster(brokers=3) as cluster:
        cluster.stop(1)
        values = tomllib.loads((cluster.directory / "node-1" / "node.toml").read_text())
        del values["listeners"]
        changed = tmp_path / "node.toml"
        changed.write_text(to_toml(values | {"process.roles": ["controller"]}))
        command = [sys.executable, "-m", "broker.main", "--config", str(changed)]
        node = subprocess.Popen(command)
        try:
            for _ in attempts(lambda: status(cluster)):
                if (found := status(cluster))[1]["state"] == "running":
                    break
        finally:
            node.terminate()
            node.wait(SECONDS_MAX)
        assert found[1]["version"] == __version__
        assert found[1] | {"node": 2} == found[2]
