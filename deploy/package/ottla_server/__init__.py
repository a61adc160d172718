"""The installed Ottla server, with `broker`, `controller` and `storage` in `packages/`.

Only processes of the server put that folder on their path, so a project may have packages of the
same names. A checkout has no such folder: its packages are at the top level.
"""

from __future__ import annotations

import gc
import signal
import sys
from importlib.machinery import PathFinder
from pathlib import Path

from ottla.core.errors import OttlaError
from ottla.core.system.installed_files import note_installed_files
from ottla.core.system.operating_system import require_posix

_PACKAGES = Path(__file__).parent / "packages"
_CHECKOUT = Path(__file__).parent.parent.parent.parent


def add_to_path() -> None:
    """Make the server's packages importable in this process, before all others of their names."""
    require_posix("the server")
    if _PACKAGES.is_dir():
        folder, position = _PACKAGES, 0
    elif (_CHECKOUT / "broker" / "main.py").is_file():
        # Insert the folder as late as possible: a user's file in the checkout may have the name of
        # a library.
        conflicting_positions = (
            position for position, entry in enumerate(sys.path) if _has_server_package(entry)
        )
        folder, position = _CHECKOUT, next(conflicting_positions, len(sys.path))
    else:
        return
    if str(folder) not in sys.path[: position + 1]:
        sys.path.insert(position, str(folder))


def _has_server_package(folder: str) -> bool:
    return any(PathFinder.find_spec(name, [folder]) for name in ("broker", "controller", "storage"))


def main() -> None:
    """Run the command `ottla-server`."""
    # Importing creates many objects and little garbage. Collecting only once the node serves saves
    # a tenth of the CPU time of a start (tests/benchmark/start.py), and keeps forked pages shared.
    gc.disable()
    try:
        add_to_path()
    except OttlaError as error:
        sys.exit(f"error: {error}")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])  # the node reloads once it runs
    note_installed_files(["ottla", "broker", "controller", "storage"])
    from ottla.core.system.dataclass_cache import cached_dataclasses

    try:
        with cached_dataclasses("main"):
            from broker.main import main

        main()
    except KeyboardInterrupt:
        sys.exit(130)
