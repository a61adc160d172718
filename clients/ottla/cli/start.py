"""The entry point of `ottla`. It makes the imports of the common commands cheaper.

Most of the CPU time of such a command is imports, so this module imports almost nothing itself.
"""

from __future__ import annotations

import gc
import sys
from typing import Final

_TUNED_COMMANDS: Final = frozenset(
    {"acl", "broker", "config", "doctor", "down", "group", "leader", "quorum", "quota", "status"}
    | {"test-cluster", "topic", "txn", "up", "user"}
)
"""Commands that run no code of the user. `ottla run` and plugins get an unchanged interpreter."""
_ALLOCATIONS_PER_COLLECTION: Final = 200_000
"""Importing creates many objects and little garbage."""


def main() -> None:
    """Run the command line and end the process."""
    if _TUNED_COMMANDS.isdisjoint(sys.argv[1:2]):
        sys.exit(_run())
    gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)
    from ottla.core.system.dataclass_cache import cached_dataclasses  # noqa: PLC0415

    with cached_dataclasses("cli", module_prefix="ottla."):
        exit_code = _run()
    gc.freeze()  # the collections at the exit would visit every object
    sys.exit(exit_code)


def _run() -> int:
    try:
        from ottla.cli.main import run_process_arguments  # noqa: PLC0415
    except KeyboardInterrupt:
        return 130
    return run_process_arguments()
