"""Runs a command, and starts it again whenever a Python file in the current folder changes.

This process never imports the user's code, so no error in that code can end it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final

from ottla.app.log import printable
from ottla.core.errors import OttlaError
from ottla.core.system.installation import install_command

_RELOADER_PID_VARIABLE: Final = "OTTLA_RELOADER_PID"
_POLL_MS: Final = 200
_THIRD_PARTY_FOLDERS: Final = ("site-packages", "node_modules")


def run_reloading(
    command: Sequence[str], stop_seconds_max: float, report: Callable[[str], None]
) -> None:
    """Run the command, and restart it after each change, until SIGINT or SIGTERM.

    A child that needs longer than `stop_seconds_max` to stop is killed.
    """
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    child: subprocess.Popen[bytes] | None = None
    try:
        # The first child starts after the watcher, so that no change is missed.
        for step, files in enumerate(_watch_changes(Path.cwd(), stop)):
            if step == 0:
                report(printable(f"Watching the Python files in {Path.cwd()}."))
            elif files:
                report(printable(f"{files[0]} changed; restarting."))
            if step == 0 or files:
                _stop_child(child, stop_seconds_max)
                if stop.is_set():
                    return
                _remove_bytecode(files)
                child = subprocess.Popen(
                    command, env={**os.environ, _RELOADER_PID_VARIABLE: str(os.getpid())}
                )
            elif child is not None and child.poll() is not None:
                report(f"The app ended with code {child.returncode}; waiting for a change.")
                child = None
    finally:
        _stop_child(child, stop_seconds_max)


def follow_reloader() -> bool:
    """Return whether `run_reloading` started this process.

    If so, this process stops when its parent dies, since an orphan would keep its partitions.
    """
    parent = os.environ.pop(_RELOADER_PID_VARIABLE, None)

    def follow() -> None:
        while str(os.getppid()) == parent:
            time.sleep(_POLL_MS / 1000)
        os.kill(os.getpid(), signal.SIGTERM)

    if parent is not None and os.name == "posix":
        threading.Thread(target=follow, name="ottla-reloader", daemon=True).start()
    return parent is not None


def _watch_changes(folder: Path, stop: threading.Event) -> Iterator[list[Path]]:
    """Yield a list of the changed source files every `_POLL_MS`. The list is often empty."""
    try:
        import watchfiles  # noqa: PLC0415
    except ModuleNotFoundError:
        raise OttlaError(f"--reload needs watchfiles: {install_command('app')}") from None
    try:
        # With a filter, watchfiles does not yield while only other files change, as in .ottla/.
        for changes in watchfiles.watch(
            folder,
            watch_filter=None,
            debounce=_POLL_MS,
            rust_timeout=_POLL_MS,
            yield_on_timeout=True,
            stop_event=stop,
            ignore_permission_denied=True,
        ):
            files = {Path(os.path.relpath(name, folder)) for _, name in changes}
            yield sorted(filter(_is_source, files))
    except OSError as error:
        raise OttlaError(
            f"cannot watch {folder}: {error}; try WATCHFILES_FORCE_POLLING=true"
        ) from None


def _is_source(file: Path) -> bool:
    is_ignored = any(part.startswith(".") or part in _THIRD_PARTY_FOLDERS for part in file.parts)
    return file.suffix == ".py" and not is_ignored


def _remove_bytecode(files: Sequence[Path]) -> None:
    """Delete the cached bytecode of the files.

    Python overlooks a change that keeps the size of a file and happens in the same second.
    """
    for file in files:
        with contextlib.suppress(OSError):
            os.unlink(cache_from_source(str(file)))


def _stop_child(child: subprocess.Popen[bytes] | None, seconds_max: float) -> None:
    if child is None:
        return
    child.terminate()
    try:
        child.wait(seconds_max)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()
