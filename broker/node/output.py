"""Redirects uncaught exceptions and gRPC's output to the process log, and prints for the user.

If the log's format is JSON, a log collector may fail on any line that is not JSON.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
import sys
import threading
from typing import Final

from ottla.core.errors import ConfigError
from ottla.core.text.text_files import read_text_file
from storage.process.setting_fields import environment_name

logger = logging.getLogger(__name__)

_LINE_BYTES_MAX: Final = 16 * 1024


def guess_json_log_enabled(path: str) -> bool:
    """Guess whether the settings ask for a JSON log on standard error.

    The function searches the text of the file, so that it also works if the settings cannot be
    loaded.
    """
    text = ""
    with contextlib.suppress(ConfigError):
        text = read_text_file(path) if path else ""

    def value(name: str) -> str:
        match = re.search(rf"""(?m)^[ \t]*"?{re.escape(name)}"?[ \t]*=([^#\n]*)""", text)
        return os.environ.get(environment_name(name), match[1] if match else "").strip("\"' \t\r")

    return value("log.format") == "json" and not value("log.file")


def log_uncaught_exceptions() -> None:
    """Log each traceback that Python would print as one event."""

    def log_thread_exception(failed: threading.ExceptHookArgs) -> None:
        name = "?" if failed.thread is None else failed.thread.name
        logger.error("the thread %s failed", name, exc_info=failed.exc_value)

    threading.excepthook = log_thread_exception
    sys.excepthook = lambda _, error, __: logger.critical("uncaught exception", exc_info=error)
    sys.unraisablehook = lambda failed: logger.warning(
        "%s", failed.err_msg or "an exception was ignored", exc_info=failed.exc_value
    )


def log_grpc_output() -> None:
    """Log the lines that gRPC's C++ code writes to descriptor 2, if GRPC_VERBOSITY turns them on.

    Otherwise the descriptor is left unchanged, because output that is still in the pipe is lost
    when the process crashes.
    """
    handler = logging.getLogger().handlers[0]
    is_silent = os.environ.get("GRPC_VERBOSITY", "NONE").upper() == "NONE"
    if is_silent or not isinstance(handler, logging.StreamHandler):
        return
    reading, writing = os.pipe()
    # A write to a full pipe must not block. The writer may hold a lock that the reading thread
    # needs, which would be a deadlock.
    os.set_blocking(writing, False)

    def copy() -> None:
        with open(reading, "rb") as pipe:
            while line := pipe.readline(_LINE_BYTES_MAX):
                logger.warning("%s", line.decode(errors="replace").rstrip())

    handler.setStream(os.fdopen(os.dup(2), "w", encoding="utf-8"))
    os.dup2(writing, 2)
    os.close(writing)
    threading.Thread(target=copy, name="stderr", daemon=True).start()


def announce(line: str) -> None:
    """Print a line that the log has too. A full disk or a closed pipe does not stop the node."""
    with contextlib.suppress(OSError):
        print(f"{line}\n", end="", flush=True)  # noqa: T201
