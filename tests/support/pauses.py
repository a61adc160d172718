"""Makes the product pause wherever it may, however little work it has done."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any
from unittest import mock

from broker.control import metadata_cache
from broker.replication import assigned_partitions
from controller.metadata import codec, staging
from storage.process.slicing import Work, current_work, guard, steps


@contextmanager
def pausing_everywhere(
    sleep: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0),
) -> Iterator[None]:
    """Each `pause`, each item of `paced` or `for_each_in_slices`, and each of `Steps` awaits
    `sleep()`.
    """

    def step(work: Work[Any], _: int) -> None:
        if current_work() is work and guard.may_pause():
            work.wait(sleep())

    slow_asyncio = SimpleNamespace(**vars(asyncio) | {"sleep": lambda _: sleep()})
    with (
        mock.patch.object(Work, "step", step),
        mock.patch.object(guard, "is_strict", True),
        mock.patch.multiple(steps, ITEMS_PER_TURN=1, asyncio=slow_asyncio),
        mock.patch.multiple(staging, RECORDS_PER_STEP=1, OBJECTS_PER_STEP=1),
        mock.patch.multiple(metadata_cache, RECORDS_PER_STEP=1, OBJECTS_PER_STEP=1),
        mock.patch.object(codec, "RECORDS_PER_STEP", 1),
        mock.patch.object(assigned_partitions, "WORK_UNITS_PER_STEP", 1),
    ):
        yield
