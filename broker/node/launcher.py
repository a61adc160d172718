"""`ottla-server --launcher`: imports the server once, and forks the nodes of local clusters.

Forking makes the nodes start faster and share memory. The launcher's client is
ottla/tools/local/launcher.py, which describes the messages. The launcher exits when the client has
closed all its sockets.

The nodes of the first start import the handler of a rare API at its first request, which holds
their event loop once for up to 0.1 s. A client that starts nodes again, such as a test run, would
pay for those imports in every node. The launcher therefore imports all handlers at that point.

Forked nodes share everything that importing has created. A module of the server must therefore
start no thread, open no file and draw no random value while it is imported.
"""

from __future__ import annotations

import contextlib
import json
import os
import selectors
import signal
import socket
from importlib import import_module
from typing import Final

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings
from ottla.core.checks import check
from ottla.core.system.dataclass_cache import cached_dataclasses
from ottla.core.system.operating_system import set_process_name, thread_count
from ottla.tools.local.launcher import READY

_PRELOADED_MODULES: Final = (
    "uvloop",
    "broker.node.node",
    "broker.node.roles.broker",
    "broker.node.roles.controller",
)
_LAZILY_IMPORTED_MODULES: Final = ("encodings.idna", "grpc._channel", "grpc._server")
"""Modules that libraries import at first use. Other library versions may not have them."""
_REQUEST_BYTES_MAX: Final = 64 * 1024


def fork_nodes() -> list[str]:
    """Serve requests. Returns only in a forked node, with the arguments of that node."""
    prepare_to_fork(rare_handlers=False)
    with contextlib.closing(_Launcher()) as launcher:
        return launcher.run()


def prepare_to_fork(*, rare_handlers: bool = True) -> None:
    """Import the server, and check that this process has no other thread.

    With `rare_handlers`, the handlers of rarely used APIs are imported too.
    """
    preload_server_modules(rare_handlers=rare_handlers)
    threads = thread_count()
    check(threads == 1, "a process with threads cannot fork", threads=threads)


def preload_server_modules(*, rare_handlers: bool = True) -> None:
    """Import the server once, so that the forked nodes need not import it."""
    with cached_dataclasses("node"):
        for name in _PRELOADED_MODULES:
            import_module(name)
        from broker.api.handlers import load_all_handlers  # noqa: PLC0415
    for name in _LAZILY_IMPORTED_MODULES:
        with contextlib.suppress(ImportError):
            import_module(name)
    declared_settings(NodeSettings)
    if rare_handlers:
        with cached_dataclasses("handlers"):
            load_all_handlers()


class _Launcher:
    """Forks a node for each request on standard input.

    Each request brings a *report socket*, on which the launcher sends the node's process id and
    later its exit code.
    """

    def __init__(self) -> None:
        self._requests = socket.socket(fileno=os.dup(0))
        self._report_sockets: dict[int, socket.socket] = {}  # by process id
        self._has_rare_handlers = False
        self._signals, self._wakeup = socket.socketpair()
        self._wakeup.setblocking(False)
        signal.set_wakeup_fd(self._wakeup.fileno())
        signal.signal(signal.SIGCHLD, lambda *_: None)
        self._selector = selectors.PollSelector()  # forked processes would share an epoll
        self._selector.register(self._signals, selectors.EVENT_READ)
        self._selector.register(self._requests, selectors.EVENT_READ)

    def run(self) -> list[str]:
        """Serve requests and report exits.

        Returns only in a forked node, with that node's arguments.
        """
        self._requests.send(READY)
        while self._report_sockets or self._requests in self._selector.get_map():
            key, _ = self._selector.select()[0]
            if key.fileobj is self._signals:
                self._signals.recv(4096)
                self._reap_and_report_exits()
            elif key.fileobj is not self._requests:
                self._close_report_socket(key.data)  # nobody waits for the exit code of this node
            elif (arguments := self._serve_request()) is not None:
                return arguments
        raise SystemExit(0)

    def close(self) -> None:
        """Close the launcher's sockets and reset its signal handling, so that a node inherits
        neither.
        """
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for open_socket in (
            self._requests,
            self._signals,
            self._wakeup,
            *self._report_sockets.values(),
        ):
            open_socket.close()

    def _serve_request(self) -> list[str] | None:
        """Fork a node. Returns its arguments in the node, and None in the launcher."""
        try:
            packet, descriptors, _, _ = socket.recv_fds(self._requests, _REQUEST_BYTES_MAX, 3)
        except ConnectionError:
            packet = b""
        if not packet:
            self._selector.unregister(self._requests)
            return None
        request = json.loads(packet)
        if not (self._has_rare_handlers or request.get("is_first_start", False)):
            prepare_to_fork()
            self._has_rare_handlers = True
        standard_input, output, reports = descriptors
        try:
            if pid := os.fork():
                self._report_started(pid, socket.socket(fileno=os.dup(reports)))
                return None
            _set_up_forked_node(request["name"], request["folder"], standard_input, output)
            on_demand = [] if self._has_rare_handlers else ["--handlers-on-demand"]
            return [*request["arguments"], *on_demand]
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def _report_started(self, pid: int, reports: socket.socket) -> None:
        self._report_sockets[pid] = reports
        self._selector.register(reports, selectors.EVENT_READ, pid)
        try:
            reports.send(b"%d" % pid)
        except ConnectionError:  # the start was interrupted, so nobody would ever stop this node
            os.kill(pid, signal.SIGKILL)

    def _reap_and_report_exits(self) -> None:
        """Reap the nodes that have exited, and send their exit codes."""
        with contextlib.suppress(ChildProcessError):
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if not pid:
                    return
                if pid in self._report_sockets:
                    with contextlib.suppress(ConnectionError):
                        self._report_sockets[pid].send(b"%d" % os.waitstatus_to_exitcode(status))
                    self._close_report_socket(pid)

    def _close_report_socket(self, pid: int) -> None:
        with self._report_sockets.pop(pid) as reports:
            self._selector.unregister(reports)


def _set_up_forked_node(name: str, folder: str, standard_input: int, output: int) -> None:
    """Give the forked process its standard streams, its own session, its folder and its name."""
    os.dup2(standard_input, 0)
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.setsid()
    os.chdir(folder)
    # Name the process, because all forked nodes show the launcher's command line.
    set_process_name(name)
