"""A local cluster whose nodes run the programs of different versions.

It is started, restarted and taken back as users do it: with the command `ottla` of each version, on
one folder.
"""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from pathlib import Path

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import SettingValue
from tests.support.cluster.shell import first_port
from tests.upgrade.releases import PRESENT

NODES = 3
COMMAND_SECONDS_MAX = 180.0


class MixedCluster(Cluster):
    """Starts with every node on `program`, which is the command of some version."""

    def __init__(
        self, program: Path, directory: Path, settings: Mapping[str, SettingValue]
    ) -> None:
        super().__init__(brokers=NODES, directory=directory, settings=settings)
        self.programs = dict.fromkeys(range(1, NODES + 1), program)
        self._servers: list[subprocess.Popen[bytes]] = []

    def _with_test_defaults(
        self, settings: Mapping[str, SettingValue]
    ) -> Mapping[str, SettingValue]:
        """Leave the audit topic at its default, since 0.9.0 refuses an empty name."""
        values = super()._with_test_defaults(settings)
        return {name: value for name, value in values.items() if name != "audit.log.topic" or value}

    def upgrade(self, node_id: int, program: Path = PRESENT) -> None:
        """Restart a node with a newer program, by default that of this checkout."""
        self.programs[node_id] = program
        self._ottla(program, "restart", str(node_id))

    def take_back(self, node_id: int, program: Path, *, after_kill: bool = False) -> None:
        """Stop or kill a node, and start it with an older program."""
        if after_kill:
            self.kill(node_id)
        elif not self.stop(node_id):
            raise OttlaError(f"node {node_id} did not stop cleanly")
        self.programs[node_id] = program
        self.start(node_id)

    def refusal(self, node_id: int, program: Path) -> str:
        """What `program` says when it cannot start a node; the node then runs as before."""
        if not self.stop(node_id):
            raise OttlaError(f"node {node_id} did not stop cleanly")
        try:
            self._ottla(program, "up", "--detach")
        except OttlaError as error:
            self.start(node_id)
            return str(error)
        raise OttlaError(f"{program} started node {node_id}, which it must not")

    def finalize(self) -> None:
        """Raise the cluster to the level of this checkout: no older program runs it after this."""
        run_command(PRESENT, "upgrade", "finalize", "--bootstrap", self.bootstrap)

    def start(self, node_id: int, *, wait: bool = True) -> None:
        """Start the only node that does not run, with the program that it had."""
        self._ottla(self.programs[node_id], "up", "--detach")

    def start_all(self) -> None:
        """Start each node that does not run, with the program that it had.

        `ottla up` would start all of them with one program.
        """
        self._local = LocalCluster.load(self.directory)  # forgets nodes that ended by themselves
        for node_id in sorted(set(self.node_ids) - set(self.running)):
            folder = self.directory / f"node-{node_id}"
            server = self.programs[node_id].with_name("ottla-server")
            with (folder / "output.log").open("ab") as output:
                command = [server, "--config", folder / "node.toml"]
                self._servers.append(subprocess.Popen(command, stdout=output, stderr=output))
        self._wait_ready()

    def close(self) -> None:
        super().close()
        for server in self._servers:
            server.kill()
            server.wait()

    def _start(self) -> None:
        chosen = [f"--set={name}={value}" for name, value in self._settings.items()]
        self._ottla(self.programs[1], "up", "--detach", f"--port={first_port(NODES)}", *chosen)

    def _ottla(self, program: Path, *words: str) -> None:
        run_command(program, *words, "--data", str(self._directory))
        if self._local is None:
            self._local = LocalCluster.load(self._directory)
        else:
            self._local.reload()


def run_command(*command: object) -> None:
    """OttlaError with what it says when it fails."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX)
    if done.returncode:
        raise OttlaError(f"{' '.join(words)}: {done.stderr.strip()}")
