"""Shares one test cluster among all workers of pytest-xdist.

pytest's main process owns the cluster, so the cluster survives a worker that exits or crashes. The
main process listens on a Unix socket, and the workers inherit the socket's path in an environment
variable. The first worker that connects makes the main process start the cluster.

Each connection receives one JSON object. Its key "directory" is the cluster's folder, and "control"
is the folder with the sockets on which the nodes accept test commands. If the start failed, the
object has only the key "error".
"""

from __future__ import annotations

import contextlib
import json
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NoReturn

from ottla.core.errors import ConfigError, OttlaError
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.control import folder_for_sockets
from ottla.tools.local.plan import SettingValue

SOCKET_VARIABLE: Final = "OTTLA_PYTEST_SOCKET"
_START_SECONDS_MAX: Final = 300.0
_POLL_SECONDS: Final = 0.1


@contextlib.contextmanager
def serving(started_cluster: Callable[[], Cluster]) -> Iterator[str]:
    """Serve the cluster's location on a Unix socket during the block, and yield its path."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            try:
                cluster = started_cluster()
                control = cluster._control.folder
                response = {"directory": str(cluster.directory), "control": str(control)}
            except Exception as error:
                response = {"error": str(error)}
            with contextlib.suppress(OSError):
                self.request.sendall(json.dumps(response).encode())

    with contextlib.ExitStack() as stack:
        folder = folder_for_sockets()
        stack.callback(folder.remove)
        path = str(folder.path / "0.sock")
        server = stack.enter_context(socketserver.UnixStreamServer(path, Handler))
        server.socket.listen(socket.SOMAXCONN)
        threading.Thread(target=server.serve_forever, args=[_POLL_SECONDS], daemon=True).start()
        stack.callback(server.shutdown)
        yield path


class SharedCluster(Cluster):
    """A worker's handle on the shared cluster.

    Methods that would disturb the tests of other workers, such as `kill` or `reset`, raise
    ConfigError.
    """

    def __init__(self, socket_path: str) -> None:
        super().__init__()
        self._socket_path = socket_path

    def close(self) -> None:
        self._local = None

    def configure(self, settings: Mapping[str, SettingValue]) -> None:
        if settings:
            self._refuse()

    def _refuse(self, *arguments: Any, **options: Any) -> NoReturn:
        raise ConfigError(
            "with ottla_shared, a test cannot break, reset or configure ottla_cluster, because "
            "other tests use it at the same time; use the fixture ottla_clean_cluster"
        )

    kill = kill_all = stop = stop_all = pause = resume = start = start_all = detach = _refuse
    fail = delay = partition = slow_disk = fill_disk = advance = reset = _refuse

    def _start(self) -> None:
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
            connection.settimeout(_START_SECONDS_MAX)
            connection.connect(self._socket_path)
            response = json.load(stream)
        if "error" in response:
            raise OttlaError(response["error"])
        self._local = LocalCluster.load(Path(response["directory"]))
        self._control.attach(Path(response["control"]))
