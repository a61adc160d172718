"""Starts and stops the nodes of a cluster on this machine, for `ottla up` and for tests. All state
is in one folder. The *plan* (plan.py) lists the nodes with their ports and settings.

Layout of the folder (mode 0700, files 0600)::

    cluster.json        the plan, what was initialised, and the identities of running processes
    cluster.lock        held while a command changes the cluster
    cluster.pipe        exists while `ottla up` runs in the foreground (parent_pipe.py)
    prometheus.yml      lets a Prometheus scrape the nodes (prometheus.py)
    alerts.yml, kafka_names.yml, dashboards/    copies from the server (monitoring_files.py)
    .gitignore          keeps all of this out of a repository
    certs/, clients/    of a secure cluster, as client.toml (secure_files.py)
    node-1/node.toml    settings of node 1, rewritten from the plan at every start
    node-1/log/         its record logs
    node-1/metadata/    its Raft log (voters)
    node-1/server.log   its log, rotated by the node
    node-1/output.log   what the process printed, a crash of the interpreter included

A node is running if its recorded process is alive, or if any process holds the lock of its logs: a
user may have started the node by hand. In a copy of the folder, the recorded processes belong to
the original. cluster.json therefore also records the inode of its folder, and the recorded
processes are ignored if the inode differs.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.operating_system import require_posix
from ottla.core.system.separate_server import server_python
from ottla.tools.local import parent_pipe
from ottla.tools.local.folder_lock import LOCK_FILE, private
from ottla.tools.local.folder_lock import locked as locked
from ottla.tools.local.launcher import shared_launcher
from ottla.tools.local.plan import ADMINISTRATOR, CERTIFICATES, ClusterPlan, NodePlan, to_toml
from ottla.tools.local.ports import port_is_free
from ottla.tools.local.processes import (
    NodeProcess,
    ProcessIdentity,
    check_settings,
    is_locked,
    lock_holder,
    start_node,
)
from ottla.tools.local.prometheus import delete_prometheus_config, write_prometheus_config
from ottla.tools.local.secure_files import (
    PASSWORD_FILE,
    administrator,
    remove_secure_files,
    write_secure_files,
)
lazy from ottla.client.security import Security
lazy from ottla.tools.local.readiness import why_broker_not_ready, why_not_ready

STATE_FILE = "cluster.json"
IGNORE_FILE = ".gitignore"
STOP_SECONDS_MAX = 30.0
_KILL_SECONDS_MAX = 10.0
_POLL_SECONDS = 0.015
_OUTPUT_LINES_SHOWN = 20
_KILLED_LOG_LINE = "Killed by the command 'ottla kill'."
# Name each file, since the folder of --data may also contain the user's own files.
_GITIGNORE_TEXT = (
    "/.gitignore\n/cluster.*\n/node-*/\n/certs/\n/clients/\n/client.toml\n/prometheus.yml*\n"
    "/alerts.yml*\n/kafka_names.yml*\n/dashboards/\n/.monitoring-checksums\n"
)
_OLD_GITIGNORE_TEXTS = (  # Earlier releases wrote these.
    "/.gitignore\n/cluster.*\n/node-*/\n/certs/\n/clients/\n/client.toml\n/prometheus.yml\n",
    "/.gitignore\n/cluster.*\n/node-*/\n",
    "/.gitignore\n/cluster.*\n/node-*/\n/certs/\n/clients/\n/client.toml\n",
)


class LocalCluster:
    """The nodes of one folder. Methods block. Only one thread may use them."""

    def __init__(self, directory: Path, plan: ClusterPlan) -> None:
        self.directory = directory
        self.plan = plan
        self._processes: dict[int, NodeProcess] = {}
        self._initialised: set[int] = set()

    @classmethod
    def create(cls, directory: Path, plan: ClusterPlan) -> LocalCluster:
        """Create a cluster in a folder that has none."""
        if cls.exists_in(directory):
            raise ConfigError(f"{directory} already holds a cluster")
        if config_files := sorted(directory.glob("node-*/node.toml")):
            raise ConfigError(
                f"{directory} has the folders of nodes, but {STATE_FILE} is missing; restore it "
                f"from a copy, or start each node with 'ottla-server --config {config_files[0]}'. "
                "For a new cluster, choose another folder with --data"
            )
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise ConfigError(
                f"cannot make {directory}: {error.strerror}; choose another folder with --data"
            ) from None
        cluster = cls(directory, plan)
        cluster.save()
        with contextlib.suppress(OSError), open(directory / IGNORE_FILE, "x") as file:
            file.write(_GITIGNORE_TEXT)
        return cluster

    @classmethod
    def load(cls, directory: Path) -> LocalCluster | None:
        """Return the cluster of a folder with its running processes, or None if there is none."""
        require_posix()
        try:
            state = json.loads((directory / STATE_FILE).read_text(encoding="utf-8"))
        except FileNotFoundError:
            return None
        except OSError as error:
            raise ConfigError(
                f"cannot read {directory / STATE_FILE} ({error.strerror}); name the cluster's "
                "folder with --data"
            ) from None
        except (ValueError, RecursionError) as error:
            raise ConfigError(
                f"cannot read {directory / STATE_FILE} ({error}); restore it from a copy, or "
                "choose another folder with --data"
            ) from None
        try:
            cluster = cls(directory, ClusterPlan.from_json(state))
            cluster._initialised = set(state.get("initialised", ()))
            is_same_folder = state.get("folder", cluster._inode()) == cluster._inode()
            for node_id, pid, started in state.get("processes", ()) if is_same_folder else ():
                process = NodeProcess(node_id, ProcessIdentity(pid, started))
                if process.is_alive():
                    cluster._processes[node_id] = process
        except AttributeError, TypeError, ValueError:
            raise ConfigError(
                f"{directory / STATE_FILE} is damaged; restore it from a copy, or choose another "
                "folder with --data"
            ) from None
        return cluster

    @staticmethod
    def exists_in(directory: Path) -> bool:
        """Return whether the folder contains a cluster."""
        return (directory / STATE_FILE).exists()

    def reload(self) -> None:
        """Read what other commands have changed. Keeps the handles of this process's children."""
        stored = LocalCluster.load(self.directory)
        if stored is None:
            raise ConfigError(f"the cluster in {self.directory} was deleted")
        self.plan, self._initialised = stored.plan, stored._initialised
        for node_id, process in stored._processes.items():
            own_process = self._processes.get(node_id)
            if own_process is None or own_process.identity != process.identity:
                self._processes[node_id] = process

    def save(self) -> None:
        """Replace the state file in one step."""
        state: dict[str, Any] = self.plan.to_json()
        state["initialised"] = sorted(self._initialised)
        state["folder"] = self._inode()
        state["processes"] = [
            [node_id, process.identity.pid, process.identity.started]
            for node_id, process in sorted(self._processes.items())
        ]
        temporary = self.directory / f"{STATE_FILE}.new"
        try:
            with open(temporary, "w", encoding="utf-8", opener=private) as file:
                json.dump(state, file, indent=1)
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(self.directory / STATE_FILE)
        except OSError as error:
            raise ConfigError(
                f"cannot write {self.directory / STATE_FILE}: {error.strerror}"
            ) from None

    @property
    def security(self) -> Security | None:
        """The administrator's credentials for clients, or None if the cluster is not secure."""
        return administrator(self.directory) if self.plan.secure else None

    def folder(self, node_id: int) -> Path:
        return self.directory / f"node-{node_id}"

    def log_file(self, node_id: int) -> Path:
        return self.folder(node_id) / "server.log"

    def process(self, node_id: int) -> NodeProcess | None:
        """Return the running process of a node, whoever started it, or None."""
        process = self._processes.get(node_id)
        if process is not None and process.is_alive():
            return process
        for directory in self.log_directories(node_id):
            if holder := lock_holder(directory / ".lock"):
                self._processes[node_id] = NodeProcess(node_id, holder)
                return self._processes[node_id]
        return None

    def running(self) -> list[int]:
        return [node.node_id for node in self.plan.nodes if self.process(node.node_id)]

    def has_majority(self) -> bool:
        """Return whether enough controllers run to elect an active one."""
        running = [voter for voter in self.plan.voters if self.process(voter.node_id)]
        return 2 * len(running) > len(self.plan.voters)

    def ended(self) -> list[int]:
        """Return the nodes that were started here and ended without being stopped or killed."""
        return [node_id for node_id in list(self._processes) if self.process(node_id) is None]

    def hidden(self) -> list[int]:
        """Return the nodes that run but that this process cannot signal, as in a container."""
        return [
            node.node_id
            for node in self.plan.nodes
            if self.process(node.node_id) is None
            and any(is_locked(path / ".lock") for path in self.log_directories(node.node_id))
        ]

    def log_directories(self, node_id: int) -> list[Path]:
        """Return a node's log directories. They are in its folder unless a setting moves them."""
        folder = self.folder(node_id).absolute()
        configured = self.plan.node_settings(self.plan.node(node_id), folder)["log.dirs"]
        names = configured.split(",") if isinstance(configured, str) else configured
        return [folder / name.strip() for name in names]

    def log_directories_elsewhere(self) -> list[Path]:
        """Return the log directories outside the cluster's folder, which `delete` leaves."""
        root = self.directory.absolute()
        return [
            path
            for node in self.plan.nodes
            for path in self.log_directories(node.node_id)
            if not path.is_relative_to(root) and path.exists()
        ]

    def has_partition_logs(self) -> bool:
        """Return whether any partition log exists, which may have acknowledged records."""
        return any(
            path.is_dir()
            for node in self.plan.nodes
            for directory in self.log_directories(node.node_id)
            for path in directory.glob("*-[0-9]*")
        )

    def check_ports_free(self) -> None:
        """Raise ConfigError if another program uses a port of a stopped node."""
        for node in self.plan.nodes:
            if self.process(node.node_id) is None:
                self._check_node_ports(node)

    def has_port_conflict(self) -> bool:
        """Return whether another program uses a port of a node that is stopped."""
        stopped = [node for node in self.plan.nodes if self.process(node.node_id) is None]
        return not all(port_is_free(port) for node in stopped for port in node.ports)

    def start(
        self,
        node_id: int,
        *,
        tied: bool = False,
        tied_to: int | None = None,
        arguments: Sequence[str] = (),
    ) -> NodeProcess:
        """Start one node. With `tied`, the node ends when this process ends, for whatever reason.

        `tied_to` is a file descriptor: the node ends when its other side closes (parent_pipe.py).
        `arguments` are added to the node's command line.
        """
        node = self.plan.node(node_id)
        if self.process(node_id) is not None:
            raise OttlaError(f"node {node_id} already runs")
        self._check_node_ports(node)
        if self.plan.secure:
            write_secure_files(self.directory, self.plan)
        prepared = self._prepare_start(node, arguments, tied=tied or tied_to is not None)
        process = self._processes[node_id] = start_node(node_id, *prepared, tied_to)
        self._save_processes()
        return process

    def start_all(self, *, tied: bool = False, arguments: Sequence[str] = ()) -> None:
        """Start every node that does not run, through the shared launcher if there is one. The
        launcher is a helper process that starts nodes faster (launcher.py).
        """
        stopped = [node for node in self.plan.nodes if self.process(node.node_id) is None]
        if not stopped:
            return
        launcher = shared_launcher()
        if launcher is None or not launcher.wait_ready():
            launcher = None
            require_server()
        self.check_ports_free()
        if self.plan.secure:
            write_secure_files(self.directory, self.plan)
        is_first = launcher is not None and not launcher.has_forked
        try:
            for node in stopped:
                prepared = self._prepare_start(node, arguments, tied=tied)
                if launcher is None:
                    process = start_node(node.node_id, *prepared)
                else:
                    process = launcher.start_node(node.node_id, *prepared, is_first_start=is_first)
                self._processes[node.node_id] = process
        finally:
            self._save_processes()

    def write_prometheus_config(self) -> list[str]:
        """Write the files for Prometheus and Grafana, and keep them out of git.

        Returns warnings about edited files. Raises ConfigError or OSError if a write fails.
        """
        ignore_file = self.directory / IGNORE_FILE
        with contextlib.suppress(OSError, ValueError):
            if ignore_file.read_text("utf-8") in _OLD_GITIGNORE_TEXTS:
                ignore_file.write_text(_GITIGNORE_TEXT, "utf-8")
        return write_prometheus_config(self.directory, self.plan)

    def is_initialised(self, node_id: int) -> bool:
        return node_id in self._initialised

    def mark_initialised(self) -> None:
        """Record that every node has initialised its data folder.

        Later starts omit `--initialize`, so a node treats an empty folder as lost data instead of
        as a new cluster.
        """
        if (node_ids := {node.node_id for node in self.plan.nodes}) != self._initialised:
            self._initialised = node_ids
            self.save()

    def wait_ready(
        self,
        is_ready: Callable[[], bool],
        timeout_seconds: float,
        on_wait: Callable[[], None] = lambda: None,
    ) -> None:
        """Wait until `is_ready` returns True. Raises OttlaError if a node ends or time is up."""
        deadline = time.monotonic() + timeout_seconds
        while not is_ready():
            for node_id in self.ended():
                raise OttlaError(self.why_ended(node_id))
            if time.monotonic() > deadline:
                raise OttlaError(
                    f"the cluster did not become ready within {timeout_seconds:.0f} s: "
                    f"{self.why_not_ready()}"
                )
            on_wait()
            time.sleep(_POLL_SECONDS)
        if len(self._initialised) < len(self.plan.nodes):
            self.mark_initialised()

    def why_not_ready(self) -> str:
        """Return why the cluster is not ready, as its first unready node reports it."""
        for node in self.plan.nodes:
            if reasons := self.reasons(node.node_id):
                return f"node {node.node_id} is not ready ({'; '.join(reasons)})"
        if "listeners" in self.plan.settings:
            return (
                f"its nodes are ready, but do not answer at {self.plan.bootstrap}; set ports with "
                "--port, not with the setting 'listeners'"
            )
        return "its brokers do not know each other yet"

    def reasons(self, node_id: int) -> list[str]:
        """Return why a node is not ready, or an empty list if it is ready."""
        if self.process(node_id) is None:
            return ["it is stopped"]
        if address := self.plan.http_address(node_id):
            return why_not_ready(address)
        return why_broker_not_ready(self.plan.address(node_id), node_id, self.security)

    def why_all_ended(self) -> str | None:
        """Return why the nodes ended by themselves, or None if somebody stopped them."""
        for node_id, process in self._processes.items():
            if process.exit_code():
                return self.why_ended(node_id)
        return None

    def why_ended(self, node_id: int) -> str:
        """Return a sentence that explains why a node has ended, with its last output."""
        try:
            output = (self.folder(node_id) / "output.log").read_text("utf-8", "replace")
        except OSError:
            output = ""
        # Skip the line that reports a successful start. It does not explain the end.
        lines = [
            line
            for line in output.splitlines()
            if line.strip() and not line.startswith("ottla-server node ")
        ]
        if lines[-1:] == [_KILLED_LOG_LINE]:
            return f"node {node_id} was killed on request"
        errors = [line for line in lines if line.startswith("error: ")]
        if errors:
            return f"node {node_id} stopped: {errors[-1].removeprefix('error: ')}"
        last_output = "\n".join(lines[-_OUTPUT_LINES_SHOWN:])
        tail = f"; it printed:\n{last_output}" if last_output else f"; see {self.log_file(node_id)}"
        return f"node {node_id} stopped unexpectedly{tail}"

    def signal(self, node_id: int, number: signal.Signals) -> None:
        """Send a signal to a node that must be running."""
        # This call raises an error if the plan has no such node.
        self.plan.node(node_id)
        process = self.process(node_id)
        if process is None or not process.send(number):
            raise OttlaError(f"node {node_id} does not run")

    def kill(self, node_id: int) -> None:
        """SIGKILL a node and wait until it is gone."""
        self.signal(node_id, signal.SIGKILL)
        self._reap(node_id)

    def mark_killed(self, node_id: int) -> None:
        """Record in a node's output.log that the user killed it. The next start replaces the
        output.
        """
        path = self.folder(node_id) / "output.log"
        with (
            contextlib.suppress(OSError),
            open(path, "a", encoding="utf-8", opener=private) as file,
        ):
            file.write(f"\n{_KILLED_LOG_LINE}\n")

    def stop(self, node_id: int, timeout_seconds: float = STOP_SECONDS_MAX) -> bool:
        """Stop a node with SIGTERM, or with SIGKILL after the time-out.

        Returns True if it stopped cleanly.
        """
        return self._terminate({node_id: self.process(node_id)}, timeout_seconds)

    def stop_all(self, timeout_seconds: float = STOP_SECONDS_MAX) -> bool:
        """Stop all nodes at once. Return True if all stopped cleanly."""
        return self._terminate({n: self.process(n) for n in self.running()}, timeout_seconds)

    def kill_all(self) -> None:
        """SIGKILL all nodes at once, paused ones too, and wait until they are gone."""
        running = self.running()
        for node_id in running:
            self._processes[node_id].send(signal.SIGKILL)  # it may have ended meanwhile
        for node_id in running:
            self._reap(node_id)

    def delete(self) -> None:
        """Delete a stopped cluster, and its folder unless that contains other files."""
        self.empty()
        with contextlib.suppress(OSError):
            self.directory.rmdir()

    def empty(self) -> None:
        """Delete the files of a stopped cluster from its folder. Other files stay."""
        if self.running():
            raise OttlaError("the cluster runs; stop it first")
        try:
            for node in self.plan.nodes:
                if self.folder(node.node_id).exists():
                    shutil.rmtree(self.folder(node.node_id))
            if self.plan.secure:
                remove_secure_files(self.directory)
            delete_prometheus_config(self.directory)
            for name in (STATE_FILE, parent_pipe.PIPE, LOCK_FILE):
                (self.directory / name).unlink(missing_ok=True)
        except OSError as error:
            raise OttlaError(
                f"cannot delete {error.filename}: {error.strerror}; the rest of the cluster's data "
                "is still there"
            ) from None
        with contextlib.suppress(OSError):
            if (self.directory / IGNORE_FILE).read_text("utf-8") in (
                _GITIGNORE_TEXT,
                *_OLD_GITIGNORE_TEXTS,
            ):
                (self.directory / IGNORE_FILE).unlink()

    def _prepare_start(
        self, node: NodePlan, added: Sequence[str], *, tied: bool
    ) -> tuple[Path, Path, list[str]]:
        """Write a node's settings. Return their file, the file for output, and the arguments."""
        folder = self.folder(node.node_id)
        folder.mkdir(mode=0o700, exist_ok=True)
        settings_file = folder / "node.toml"
        with open(settings_file, "w", encoding="utf-8", opener=private) as file:
            file.write("# Written at every start from the plan of the cluster.\n")
            file.write(to_toml(self.plan.node_settings(node, folder.resolve())))
        arguments = ["--exit-with-parent"] if tied else []
        arguments += ["--local-nodes", str(len(self.plan.nodes))]  # they share a memory limit
        if node.node_id not in self._initialised:
            arguments.append("--initialize")
            if self.plan.secure and node in self.plan.voters:
                password_file = str((self.directory / PASSWORD_FILE).resolve())
                arguments += ["--add-user", ADMINISTRATOR, "--password-file", password_file]
        return settings_file.resolve(), folder.resolve() / "output.log", [*arguments, *added]

    def _terminate(
        self, processes: Mapping[int, NodeProcess | None], timeout_seconds: float
    ) -> bool:
        """Send SIGTERM, and SIGKILL after the time-out. Return whether all stopped cleanly."""
        deadline = time.monotonic() + timeout_seconds
        is_clean = True
        running = {n: process for n, process in processes.items() if process is not None}
        for process in running.values():
            process.send(signal.SIGTERM)
            process.send(signal.SIGCONT)  # a paused process would never handle SIGTERM
        for node_id, process in running.items():
            if not process.wait_ended(max(0.0, deadline - time.monotonic())):
                is_clean = False
                process.send(signal.SIGKILL)
            self._reap(node_id)
            is_clean = is_clean and process.exit_code() in (None, 0)
        return is_clean

    def _reap(self, node_id: int) -> None:
        """Wait until a signalled node has ended, and remove its process from the state file."""
        process = self._processes.pop(node_id)
        if not process.wait_ended(_KILL_SECONDS_MAX):
            raise OttlaError(f"node {node_id} (process {process.identity.pid}) does not end")
        process.close()
        self._save_processes()

    def _save_processes(self) -> None:
        """Record the processes, unless the disk refuses it. `process` also finds a node by its
        lock, and a cluster on a full disk must run so that its records can be deleted.
        """
        with contextlib.suppress(ConfigError):
            self.save()

    def _inode(self) -> int | None:
        try:
            return self.directory.stat().st_ino
        except OSError:
            return None

    def _check_node_ports(self, node: NodePlan) -> None:
        for port in node.ports:
            if not port_is_free(port):
                example = 4092 if 6000 <= node.client_port < 9000 else 7092
                origin = f", and a broker on port {node.client_port} needs it too"
                raise ConfigError(
                    f"port {port} on 127.0.0.1 is taken by another program"
                    f"{'' if port == node.client_port else origin}; end that program, or choose "
                    f"other ports, as with 'ottla up --port {example}'"
                )


def require_server() -> None:
    """Raise ConfigError unless a server of this version is installed, here or separately."""
    require_posix()
    server_python()


def why_refused(plan: ClusterPlan, directory: Path) -> str | None:
    """Return why the server rejects the settings of `plan`, or None if it accepts them."""
    node = plan.nodes[0]
    if not (directory / CERTIFICATES / f"node-{node.node_id}.pem").exists():
        plan = replace(plan, secure=False)  # the first start creates the certificates
    settings = plan.node_settings(
        node, LocalCluster(directory.absolute(), plan).folder(node.node_id)
    )
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "node.toml"
        file.write_text(to_toml(settings), "utf-8")
        reason = check_settings(file)
    # Remove the line number, which refers to a file that the user never sees.
    return None if reason is None else re.sub(r"^\S+, line \d+: ", "", reason)
