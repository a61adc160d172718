"""Starts and stops the nodes of Ottla that Kafka's tests take for Kafka's servers."""

import json
import os
import re
import signal
import socket
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from broker.server.settings.kafka.conversion import convert
from broker.settings.toml_text import format_assignment_line
from ottla.core import checked
from ottla.tools.local import processes
from ottla.tools.local.control import KEPT_FILE, socket_path
from ottla.tools.local.launcher import shared_launcher
from ottla.tools.local.ports import free_ports

SUPER_USER = "User:ottla-suite"
"""The principal of the adapter's own requests."""
CONTROLLER_ID_OFFSET = 3000
"""Added to the id of a controller that Kafka would run in its broker's process."""
DEFAULTS = {
    "allow.plaintext": "true",
    # Kafka's default. With Ottla's 10 s, leaders move while a test still looks at them.
    "leader.imbalance.check.interval.seconds": "300",
}
CONTROLLER_DEFAULTS = {"default.replication.factor": "1", "min.insync.replicas": "1"}
"""Kafka's defaults. Ottla's follow the size of the cluster."""
WAIT_SECONDS_MAX = 90
_FILES_OF_KAFKAS_FORMATTER = ("meta.properties", "bootstrap.checkpoint")
_ports_lock = threading.Lock()


def prepare_process():
    """Let this process start server.py in place of `ottla-server`, never in the checked mode."""
    os.environ.pop(checked.CHECKED_MODE_VARIABLE, None)
    processes.server_command = lambda: [
        sys.executable,
        "-I",
        str(Path(__file__).with_name("server.py")),
    ]


@dataclass
class Node:
    """A node keeps its folder and its ports through restarts."""

    node_id: int
    folder: Path
    properties: dict = field(default_factory=dict)
    process: processes.NodeProcess | None = None
    _ports: dict = field(default_factory=dict)

    def port(self, name):
        with _ports_lock:  # controllers start at the same time, and ask for each other's ports
            if name not in self._ports:
                self._ports[name] = free_ports(1)[0]
            return self._ports[name]

    def address(self, name):
        return f"127.0.0.1:{self.port(name)}"

    def start(self, settings, kept_commands, arguments=()):
        """`settings` take precedence over the properties, which Ottla's own converter reads."""
        log_file = {"log.file": str(self.folder / "server.log")}
        converted = convert(self.properties, defaults=DEFAULTS, overrides=settings | log_file)
        lines = [f"# not applied: {line}" for line in (*converted.problems, *converted.unused)]
        lines += [
            format_assignment_line(*one, converted.settings) for one in converted.settings.items()
        ]
        settings_file = self.folder / "node.toml"
        settings_file.write_text("\n".join(lines))
        (self.folder / KEPT_FILE).write_text(json.dumps(kept_commands))
        launcher = shared_launcher()
        start = launcher.start_node if launcher and launcher.wait_ready() else processes.start_node
        arguments = ["--exit-with-parent", "--test-control", str(self.folder), *arguments]
        self.process = start(self.node_id, settings_file, self.folder / "output.log", arguments)

    def wait_unfenced(self):
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while self.node_id not in (self.ask("status", {}) or {}).get("active", ()):
            if not self.process.is_alive() or time.monotonic() > deadline:
                output = (self.folder / "output.log").read_text()
                raise RuntimeError(f"broker {self.node_id} does not start: {output}")
            time.sleep(0.02)

    def stop(self, number):
        process = self.process
        if process is not None and process.send(number):
            if not process.wait_ended(WAIT_SECONDS_MAX):
                raise RuntimeError(f"node {self.node_id} does not stop")
            if number != signal.SIGKILL and process.exit_code():
                raise RuntimeError(f"node {self.node_id} ended with {process.exit_code()}")

    def ask(self, command, arguments):
        """The result of a command on the control channel, or None if the node does not listen."""
        with socket.socket(socket.AF_UNIX) as channel:
            channel.settimeout(WAIT_SECONDS_MAX)
            try:
                channel.connect(socket_path(self.folder, self.node_id))
                channel.sendall(json.dumps({"command": command, "arguments": arguments}).encode())
                channel.sendall(b"\n")
                line = channel.makefile("rb").readline()
            except ConnectionError, FileNotFoundError:
                return None
        response = json.loads(line or "{}")
        if "error" in response:
            raise RuntimeError(response["error"])
        return response.get("result")


class Nodes:
    """The nodes of one run or job. The JVM calls the public methods, from several threads."""

    def __init__(self, folder, principals_socket, broker_commands):
        self._broker_commands = broker_commands
        self._folder = folder
        self._principals_socket = principals_socket
        self._lock = threading.Lock()
        self._nodes = {}  # by cluster id and node id
        self._controllers = {}  # lists, by cluster id
        self._log_dirs = set()
        self.count = 0

    def add_controller(self, cluster_id, properties):
        is_combined = "broker" in properties["process.roles"]
        node_id = int(properties["node.id"]) + CONTROLLER_ID_OFFSET * is_combined
        node = self._node(cluster_id, node_id)
        node.properties = {
            name: value for name, value in properties.items() if not name.startswith("ssl.")
        }
        self._controllers.setdefault(cluster_id, []).append(node)
        return {"node_id": node_id, "port": node.port("internal")}

    def start_controller(self, cluster_id, node_id):
        node = self._nodes[cluster_id, node_id]
        voters = [f"{one.node_id}@{one.address('raft')}" for one in self._controllers[cluster_id]]
        node.properties.pop("broker.id", None)
        node.properties = CONTROLLER_DEFAULTS | node.properties
        settings = self._common_settings(cluster_id, node) | {
            "process.roles": "controller",
            "raft.listener": node.address("raft"),
            "controller.quorum.voters": ",".join(voters),
            "controller.quorum.auto.join.enable": "false",
            "log.dirs": str(node.folder / "log"),
        }
        node.start(settings, {}, ["--initialize"] if node.process is None else [])

    def start_broker(self, cluster_id, properties):
        """Return the port of each listener, once the broker is unfenced."""
        node = self._node(cluster_id, int(properties.get("node.id") or properties["broker.id"]))
        ports = {}

        def with_port(found):
            name, port = found["name"].upper(), int(found["port"])
            ports.setdefault(name, port or node.port(name))
            return f"{name}://{found['host'] or 'localhost'}:{ports[name]}"

        for name in ("listeners", "advertised.listeners"):
            listener = r"(?P<name>\w+)://(?P<host>[^:,]*):(?P<port>\d+)"
            properties[name] = re.sub(listener, with_port, properties.get(name, ""))
        node.properties = properties
        self._remove_kafkas_files(properties["log.dirs"].split(","))
        settings = self._common_settings(cluster_id, node) | {
            "process.roles": "broker",
            "controller.quorum.voters": "",
        }
        if "OAUTHBEARER" in properties.get("sasl.enabled.mechanisms", ""):
            settings["sasl.oauthbearer.allow.unsecured.tokens"] = "true"  # Kafka's default
        if properties.get("controlled.shutdown.enable") == "false":
            # After a handover, a waiting fetch learns of the new leader. Java's consumer then
            # commits no position until its next poll, which ConsumerBounceTest does not expect.
            settings["controlled.shutdown.timeout.ms"] = "0"
        has_builder = any(name.endswith("principal.builder.class") for name in properties)
        kept = {"build_principals": {"path": str(self._principals_socket)}} if has_builder else {}
        node.start(settings, kept | self._broker_commands)
        node.wait_unfenced()
        return {name: port for name, port in ports.items() if name != "CONTROLLER"}

    def stop(self, cluster_id, node_id):
        if node := self._nodes.get((cluster_id, node_id)):
            node.stop(signal.SIGTERM)

    def ask(self, cluster_id, node_id, command, arguments):
        if command == "request":
            arguments["principal"] = SUPER_USER
        return self._nodes[cluster_id, node_id].ask(command, arguments)

    def kill_all(self):
        for node in self._nodes.values():
            node.stop(signal.SIGKILL)

    def _node(self, cluster_id, node_id):
        with self._lock:
            if (cluster_id, node_id) not in self._nodes:
                self.count += 1
                folder = self._folder / f"{self.count}-node-{node_id}"
                folder.mkdir(0o700, parents=True)
                self._nodes[cluster_id, node_id] = Node(node_id, folder)
            return self._nodes[cluster_id, node_id]

    def _common_settings(self, cluster_id, node):
        controllers = [one.address("internal") for one in self._controllers[cluster_id]]
        settings = {
            "audit.log.topic": "",  # Kafka's tests count topics
            "cluster.id": cluster_id,
            "node.id": str(node.node_id),
            "internal.listener": node.address("internal"),
            "controller.quorum.bootstrap.servers": ",".join(controllers),
            "metadata.log.dir": str(node.folder / "metadata"),
        }
        if node.properties.get("authorizer.class.name"):
            settings["super.users"] = f"{node.properties.get('super.users', '')};{SUPER_USER}"
        return settings

    def _remove_kafkas_files(self, log_dirs):
        """Kafka's harness has formatted each new directory for Kafka."""
        for log_dir in set(log_dirs) - self._log_dirs:
            self._log_dirs.add(log_dir)
            for name in _FILES_OF_KAFKAS_FORMATTER:
                Path(log_dir, name).unlink(missing_ok=True)
