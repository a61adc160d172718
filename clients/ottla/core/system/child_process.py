"""Child processes, for work that would stall or crash their parent.

Each child sets its own priority and time limits, and ends when its parent has ended.
"""

import json
import sys
from collections.abc import Sequence
from contextlib import suppress
from subprocess import PIPE, Popen
from typing import IO

from ottla.core.system.installed_files import require_unchanged_files


def python_command(code: str, *arguments: str) -> list[str]:
    """Return the command with which a node runs `code` in a child process.

    The child ignores SIGHUP, because that signal is meant for the node. It receives the node's
    module path, since the server's packages are not on the default path. Raises OSError if the
    node's files were replaced, because the child would run another release.
    """
    require_unchanged_files()
    start = (
        "import signal; signal.signal(signal.SIGHUP, signal.SIG_IGN); "
        "import json, sys; sys.path[:] = json.loads(sys.argv.pop(1)); "
    )
    return [sys.executable, "-I", "-c", start + code, json.dumps(sys.path), *arguments]


class ChildProcess(Popen[bytes]):
    """A child that receives requests on `stdin` and responds on `stdout`. All calls block."""

    stdin: IO[bytes]
    stdout: IO[bytes]

    def __init__(self, command: Sequence[str], *, stderr: int | None = None) -> None:
        super().__init__(command, stdin=PIPE, stdout=PIPE, stderr=stderr)

    def send(self, request: object, payload: bytes = b"") -> None:
        """Write `request` as a line of JSON, then `payload`.

        Raises OSError if the child has ended.
        """
        self.stdin.writelines((json.dumps(request).encode(), b"\n", payload))
        self.stdin.flush()

    def stop(self) -> int:
        """Kill the child, close its pipes, and return its exit code."""
        with suppress(OSError), self:
            self.kill()
        return self.wait()
