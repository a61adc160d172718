"""A quorum of one voter in its own thread, on a disk in memory."""

from __future__ import annotations

import asyncio

from controller.quorum.bootstrap import format_initial_voter
from controller.quorum.metadata_log import (
    Leadership,
)
from controller.quorum.raft_metadata_log import RaftMetadataLog
from ottla.core.addresses import Address
from tests.support.controller.raft_simulation import History
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX


class Node:
    """One voter that is its own quorum."""

    def __init__(self, vfs: MemoryVfs | None = None) -> None:
        self.vfs = vfs or MemoryVfs()
        if not self.vfs.exists("/q/voter.mark"):
            format_initial_voter("/q", "test", 1, [1], vfs=self.vfs)
        self.machine = History()
        self.changes: list[Leadership] = []
        self.leads = asyncio.Event()
        self.log = RaftMetadataLog(
            1,
            {1: Address("127.0.0.1", 0)},
            Address("127.0.0.1", 0),
            "/q",
            self.machine,
            asyncio.get_running_loop(),
            self.vfs,
        )
        self.log.add_leadership_listener(self.listen)

    def listen(self, leadership: Leadership) -> None:
        self.changes.append(leadership)
        if leadership.is_self:
            self.leads.set()

    async def ready(self) -> RaftMetadataLog:
        self.log.start()
        async with asyncio.timeout(SECONDS_MAX):
            await self.leads.wait()
        return self.log
