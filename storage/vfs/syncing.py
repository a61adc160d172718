"""Lets many logs share their syncs. Each runs in *phases*, and one barrier ends a phase of all."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import batched, chain
from typing import Final

from storage.errors import is_resource_shortage
from storage.vfs.interface import SyncTarget, Vfs

type Phases[T] = Generator[Sequence[SyncTarget], None, T]
"""A procedure that yields what must be durable before it continues.

A failed sync raises its OSError at the `yield`.
"""

GROUP_SIZE_MAX: Final = 256
"""The most logs that share a barrier. The event loop plans a whole group in one turn."""


def in_groups[T](vfs: Vfs, logs: Iterable[T]) -> Iterator[tuple[T, ...]]:
    """Yield groups of logs whose phases, of up to eight files each, need few of the descriptors."""
    return batched(logs, max(min(vfs.open_files_max() // 64, GROUP_SIZE_MAX), 1), strict=False)


def is_before_sync(error: OSError) -> bool:
    """Whether a file or folder could not be opened, so that no sync has failed."""
    return isinstance(error, FileNotFoundError) or is_resource_shortage(error)


def run_in_phases[T](
    vfs: Vfs, procedures: Sequence[Phases[T]], before_call: Callable[[], object] = lambda: None
) -> list[T]:
    """Run the procedures in step, with one barrier after each phase. Blocks.

    Returns their results. `before_call` runs before each call that may wait for a disk.
    """
    results: dict[Phases[T], T] = {}
    errors: dict[Phases[T], OSError] = {}
    with ExitStack() as stack:
        running = [stack.enter_context(closing(procedure)) for procedure in procedures]
        while running:
            targets = {}
            for procedure in running:
                before_call()
                try:
                    error = errors.pop(procedure, None)
                    targets[procedure] = procedure.throw(error) if error else next(procedure)
                except StopIteration as end:
                    results[procedure] = end.value
            distinct = [*dict.fromkeys(chain.from_iterable(targets.values()))]
            failures = vfs.barrier(distinct, before_call) if distinct else {}
            for procedure, own in targets.items():
                if own_errors := [failures[target] for target in own if target in failures]:
                    errors[procedure] = min(own_errors, key=is_before_sync)
            running = [*targets]
    return [results[procedure] for procedure in procedures]


def run_alone[T](vfs: Vfs, procedure: Phases[T]) -> T:
    """Run one procedure, and return its result. Blocks."""
    return run_in_phases(vfs, [procedure])[0]


def sync_together(vfs: Vfs, targets: Iterable[SyncTarget]) -> None:
    """Make the files and folders durable. Blocks.

    Raises OSError if a sync fails. It is then unknown what is durable (SAFETY.md, rule 18).
    """
    for error in vfs.barrier([*dict.fromkeys(targets)], lambda: None).values():
        raise error
