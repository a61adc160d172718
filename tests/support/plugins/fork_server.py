"""Runs `ottla` in a process that is forked with all its modules imported.

Importing is most of what a command costs, and the tests run about a thousand. `serving` creates a
folder with the programs `ottla` and `ottla-server`. Each is a proxy (fork_proxy.py): it passes its
arguments, environment, folder and standard streams to the server, forwards signals to the forked
process, and ends with its exit code. The forked process is killed if its proxy is killed.

A proxy executes the installed program if a fork would differ from a new process: in namespaces,
limits, user or Python's variables. So does a node, since tests signal nodes by their process id.
"""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import gc
import io
import marshal
import os
import pkgutil
import select
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

FOLDER_VARIABLE = "FORK_SERVER_FOLDER"
_READ_AT_START = ("PYTHON", "LANG", "LC_", "TZ")
_LIBRARIES = (
    *("confluent_kafka", "pydantic.type_adapter", "typer._adapters"),
    *(f"rich.{name}" for name in ("_emoji_codes", "live", "markdown", "progress", "traceback")),
)
"""Other versions may lack some. typer.rich_utils is left out, since it reads the environment."""


@contextlib.contextmanager
def serving() -> Iterator[None]:
    """Start the server, and name its folder in the environment. It imports at the first request."""
    with (
        tempfile.TemporaryDirectory(prefix="ottla-commands-") as folder,
        socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener,
    ):
        listener.bind(f"{folder}/socket")
        listener.listen(128)
        proxy = shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("fork_proxy.py"))])
        for name in ("ottla", "ottla-server"):
            program = Path(folder, name)
            program.write_text(f'#!/bin/sh\nexec {proxy} {shlex.quote(str(program))} "$@"\n')
            program.chmod(0o755)
        with subprocess.Popen(
            [sys.executable, "-P", __file__, folder, str(listener.fileno())],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server:
            listener.close()  # without a server, proxies execute the installed programs
            os.environ[FOLDER_VARIABLE] = folder
            try:
                yield
            finally:
                del os.environ[FOLDER_VARIABLE]
                server.kill()


def _accept(listener: socket.socket) -> socket.socket:
    """Fork for each connection until standard input closes. Returns only in a forked process."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    is_loaded = False
    while select.select([listener, 0], [], [])[0] == [listener]:
        if not is_loaded:
            _import_all()
            is_loaded = True
        connection, _ = listener.accept()
        if os.fork() == 0:
            listener.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return connection
        connection.close()
    sys.exit()


def _import_all() -> None:
    gc.disable()
    os.environ["GRPC_VERBOSITY"] = "NONE"  # as `ottla-server` does before it imports gRPC
    for name in ("ottla.cli", "ottla.client", "ottla.tools.local"):
        for module in pkgutil.walk_packages(import_module(name).__path__, f"{name}."):
            import_module(module.name)
    for name in _LIBRARIES:
        with contextlib.suppress(ImportError):
            import_module(name)
    for name in ("ottla_server.commands", "broker.main"):
        import_module(name)
    import_module("broker.node.launcher").preload_server_modules()
    gc.freeze()
    gc.enable()


def _inherited(process: int | str, environment: dict[str, str]) -> object:
    """What a process cannot adopt from its proxy."""
    folder = Path(f"/proc/{process}")
    status = (folder / "status").read_text().splitlines()
    return (
        [line for line in status if line.startswith(("Uid", "Gid", "Umask", "Cpus"))],
        [link.readlink() for link in sorted((folder / "ns").iterdir())],
        (folder / "limits").read_text(),
        (folder / "cgroup").read_text(),
        {name: value for name, value in environment.items() if name.startswith(_READ_AT_START)},
    )


def _run(connection: socket.socket, folder: str) -> None:
    """Take the place of the proxy at the other end, and run its program."""
    packet, streams, _, _ = socket.recv_fds(connection, 1 << 20, 3)
    proxy, arguments, environment, working_folder = marshal.loads(packet)  # noqa: S302
    try:
        if _inherited(proxy, environment) != _inherited("self", dict(os.environ)):
            os._exit(0)
    except OSError:  # the proxy has ended
        os._exit(0)
    os.setsid()
    os.chdir(working_folder)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = arguments
    for number, (name, stream) in enumerate(
        zip(("stdin", "stdout", "stderr"), streams, strict=True)
    ):
        os.dup2(stream, number)
        os.close(stream)
        _reopen(name, number)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # The proxy sends nothing more, so the next event of the connection is its end.
    fcntl.fcntl(connection, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(connection, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(connection, fcntl.F_SETFL, os.O_ASYNC)
    os.register_at_fork(after_in_child=connection.close)
    connection.send(b"%d" % os.getpid())
    import_module("ottla.tools.local.processes").server_command = lambda: [f"{folder}/ottla-server"]
    is_server = arguments[0].endswith("-server")
    import_module("ottla_server" if is_server else "ottla.cli.main").main()


def _reopen(name: str, number: int) -> None:
    """Replace a standard stream with the one that Python would create for this descriptor."""
    old = getattr(sys, name)
    is_unbuffered = number > 0 and bool(os.environ.get("PYTHONUNBUFFERED"))
    binary = open(number, "wb" if number else "rb", 0 if is_unbuffered else -1, closefd=False)  # noqa: SIM115
    by_line = number == 2 or binary.isatty()
    stream = io.TextIOWrapper(binary, old.encoding, old.errors, "\n", by_line, is_unbuffered)
    setattr(sys, name, stream)
    setattr(sys, f"__{name}__", stream)


def _main() -> None:
    connection, code = None, 1

    @atexit.register  # the first handler runs last
    def report() -> None:
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
        if connection is not None:
            with contextlib.suppress(OSError):
                connection.send(b"%d" % code)
        os._exit(code)  # freeing all modules takes longer than most commands

    connection = _accept(socket.socket(fileno=int(sys.argv[2])))
    try:
        _run(connection, sys.argv[1])
        code = 0
    except SystemExit as ended:
        code = 1 if isinstance(ended.code, str) else ended.code or 0
        raise


if __name__ == "__main__":
    _main()
