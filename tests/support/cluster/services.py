"""Nodes as a service manager runs them: a settings file each, and a socket for sd_notify."""

from __future__ import annotations

import contextlib
import http.client
import json
import shutil
import socket
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import Any

from ottla.tools.local.plan import ClusterPlan, plan_ports, to_toml
from tests.support.cluster.shell import INSTALLED, User, first_port
from tests.support.waiting import SECONDS_MAX, wait_until


class Services(contextlib.ExitStack):
    """`settings` may be changed before each start. Leaving the block kills the nodes."""

    def __init__(self, folder: Path, count: int) -> None:
        super().__init__()
        self.user = User(folder)
        self.plan = ClusterPlan("AAAAAAAAAAAAAAAAAAAAAQ", plan_ports(count, int(first_port(count))))
        self.bootstrap = self.user.environment["OTTLA_BOOTSTRAP"] = self.plan.bootstrap
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.notified: dict[int, list[str]] = {}
        """The lines that the last process of each node has sent to its service manager."""
        self.settings: dict[int, dict[str, Any]] = {}
        for node in self.plan.nodes:
            own = self.plan.node_settings(node, self.folder(node.node_id))
            del own["log.file"]
            own |= {"controller.quorum.auto.join.enable": True, "log.format": "json"}
            self.settings[node.node_id] = own

    def folder(self, node_id: int) -> Path:
        return self.user.folder / f"node-{node_id}"

    def write(self, node_id: int) -> Path:
        self.folder(node_id).mkdir(exist_ok=True)
        file = self.folder(node_id) / "node.toml"
        file.write_text(to_toml(self.settings[node_id]))
        return file

    def start(self, node_id: int, *arguments: str) -> subprocess.Popen[bytes]:
        file = self.write(node_id)
        with (self.folder(node_id) / "output").open("w") as output:
            process = self.processes[node_id] = subprocess.Popen(
                [INSTALLED / "ottla-server", "--config", file, *arguments],
                env={**self.user.environment, "NOTIFY_SOCKET": self._listen(node_id)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def _listen(self, node_id: int) -> str:
        path = f"{self.enter_context(tempfile.TemporaryDirectory())}/notify"
        manager = self.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind(path)
        lines = self.notified[node_id] = []

        def receive() -> None:
            while message := manager.recv(4096):
                lines.extend(message.decode().splitlines())

        thread = threading.Thread(target=receive, daemon=True)
        thread.start()
        self.callback(thread.join)
        self.callback(manager.sendto, b"", path)
        return path

    def kill(self, *node_ids: int, loses: str | None = None) -> None:
        for node_id in node_ids:
            self.processes[node_id].kill()
            self.processes[node_id].wait()
            if loses is not None:
                shutil.rmtree(self.folder(node_id) / loses)

    def output(self, node_id: int) -> str:
        return (self.folder(node_id) / "output").read_text()

    def events(self, node_id: int) -> list[dict[str, Any]]:
        """Fails if a line of the output is not JSON."""
        return [json.loads(line) for line in self.output(node_id).split("\n")[:-1]]

    def wait_logged(self, node_id: int, text: str) -> None:
        wait_until(lambda: text in self.output(node_id), lambda: self.output(node_id)[-3000:])

    def get(self, node_id: int, path: str) -> tuple[int, str]:
        """Status and body; the status is 0 if the node does not respond."""
        address = self.settings[node_id]["http.listener"]
        with contextlib.closing(http.client.HTTPConnection(address, timeout=SECONDS_MAX)) as node:
            try:
                node.request("GET", path)
                response = node.getresponse()
            except OSError as error:
                return 0, str(error)
            return response.status, response.read().decode()

    def wait_health(self, node_id: int, route: str, status: int = 200, text: str = "") -> str:
        path = f"/health/{route}"

        def body() -> str:
            found, content = self.get(node_id, path)
            return content if found == status and text in content else ""

        return wait_until(
            body, lambda: (self.get(node_id, path), self.output(node_id)[-3000:]), pause_seconds=0.2
        )
