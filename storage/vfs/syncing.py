"""Syncs many files at once, which is faster than one after the other."""

from __future__ import annotations

import io
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import chain, islice
from typing import Final

from ottla.core.system import operating_system
from storage.errors import is_resource_shortage
from storage.vfs.interface import Vfs, VfsFile

type SyncTarget = VfsFile | str
"""An open file, or the path of a folder."""
type Phases[T] = Generator[Sequence[SyncTarget], None, T]
"""A procedure that yields what must be durable before it continues.

A failed sync raises its OSError at the `yield`.
"""

BACKGROUND_GROUP_SIZE: Final = 32
"""How many files background work syncs together. Producers' syncs queue behind such a group."""


def in_groups[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield the items in lists of BACKGROUND_GROUP_SIZE at most."""
    iterator = iter(items)
    while group := [*islice(iterator, BACKGROUND_GROUP_SIZE)]:
        yield group


def is_before_sync(error: OSError) -> bool:
    """Whether a file or folder could not be opened, so that no sync has failed."""
    return isinstance(error, FileNotFoundError) or is_resource_shortage(error)


def run_in_phases[T](
    vfs: Vfs, procedures: Sequence[Phases[T]], before_call: Callable[[], object] = lambda: None
) -> list[T]:
    """Run the procedures in step, with one sync of all their targets after each phase. Blocks.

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
            failures = _sync_all(vfs, chain.from_iterable(targets.values()), before_call)
            for procedure, own in targets.items():
                if own_errors := [failures[target] for target in own if target in failures]:
                    errors[procedure] = min(own_errors, key=is_before_sync)
            running = [*targets]
    return [results[procedure] for procedure in procedures]


def sync_together(vfs: Vfs, targets: Iterable[SyncTarget]) -> None:
    """Make the files and folders durable. Blocks.

    Raises OSError if a sync fails. It is then unknown what is durable (SAFETY.md, rule 18).
    """
    for error in _sync_all(vfs, targets, lambda: None).values():
        raise error


def _sync_all(
    vfs: Vfs, targets: Iterable[SyncTarget], before_call: Callable[[], object]
) -> dict[SyncTarget, OSError]:
    """Sync the targets, and return the error of each that may not be durable.

    The write-back of all files starts first, so the disk receives their bytes together.
    """
    errors: dict[SyncTarget, OSError] = {}
    groups: dict[int | SyncTarget, list[SyncTarget]] = {}
    for target in dict.fromkeys(targets):
        before_call()
        try:
            device = vfs.begin_dir_sync(target) if isinstance(target, str) else _begin(target)
            groups.setdefault(target if device is None else device, []).append(target)
        except OSError as error:
            errors[target] = error
    for group in groups.values():
        # One sync serves a whole group. A folder that was renamed meanwhile cannot do that.
        for target in group:
            before_call()
            try:
                vfs.fsync_dir(target) if isinstance(target, str) else target.fsync()
            except FileNotFoundError as error:
                errors[target] = error
                continue
            except OSError as error:
                errors |= dict.fromkeys(group, error)
            break
    return errors


def _begin(file: VfsFile) -> int | None:
    try:
        return operating_system.begin_sync(file.fileno())
    except io.UnsupportedOperation:  # a file in memory
        return None
