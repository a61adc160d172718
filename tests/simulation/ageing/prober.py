"""Adds the committed offset of a group to the checked responses."""

from __future__ import annotations

import math
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit
from broker.coordinators.runtime.topic_settings import OFFSETS_TOPIC
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest, OffsetFetchRequestTopic
from tests.simulation.archive.node import call
from tests.simulation.archive.settings import BACKED_UP
from tests.simulation.records import Key
from tests.simulation.responses.moment import Moment
from tests.simulation.responses.prober import Probe, Prober

if TYPE_CHECKING:
    from tests.simulation.ageing.node import AgeingNode
    from tests.simulation.ageing.world import AgeingWorld

GROUP: Final = "probed"


@dataclass(slots=True)
class _Commit:
    """A commit that has failed can take effect at any later time."""

    began_s: float
    skipped_ms: int
    """Of the world. The offset may expire when further days pass."""
    acknowledged_s: float = math.inf
    has_arrived: bool = False


class GroupProber(Prober):
    world: AgeingWorld

    def __init__(self, world: AgeingWorld) -> None:
        super().__init__(world)
        self._offsets = world.oracle.state.topic_ids[OFFSETS_TOPIC], 0
        self._commits: list[_Commit] = []
        """By the committed offset."""
        self._newest: int | None = None
        """The highest acknowledged offset."""

    def partitions(self) -> list[Key]:
        """Half of the probes concern the group."""
        return [*super().partitions(), self._offsets, self._offsets, self._offsets]

    def probes_of(self, key: Key) -> list[Probe]:
        return [self._fetch_offset] if key == self._offsets else super().probes_of(key)

    async def write(self, node: AgeingNode, key: Key) -> None:
        if key != self._offsets:
            await super().write(node, key)
            return
        offset, commit = len(self._commits), _Commit(self.world.loop.now, self.world.skipped_ms)
        self._commits.append(commit)
        request = CommitRequest(GROUP, "", None, -1, (OffsetToCommit(BACKED_UP, 0, offset),))

        def commit_once(coordinator: AgeingNode) -> Awaitable[list[ErrorCode]]:
            """If the network repeated the call, the offset could rightly move back."""
            if commit.has_arrived:
                raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
            commit.has_arrived = True
            return coordinator.groups.commit(request)

        with suppress(ProtocolError):
            if await call(self.world, node.broker_id, commit_once, 1.0) == [ErrorCode.NONE]:
                commit.acknowledged_s = self.world.loop.now
                self._newest = max(offset, self._newest or 0)

    async def _fetch_offset(self, node: AgeingNode, key: Key) -> None:
        moment, newest = Moment(self.world, node, key), self._newest
        request = OffsetFetchRequest(GROUP, [OffsetFetchRequestTopic(BACKED_UP, [0])])
        response = await self.ask(node, "fetch offsets", request)
        if response is None or response.error_code:
            return
        offset = response.topics[0].partitions[0].committed_offset
        is_replaced = newest is not None and self._replaces(self._commits[newest], offset)
        self.checker.check_committed_offset(moment, offset, newest if is_replaced else None)

    def _replaces(self, commit: _Commit, offset: int) -> bool:
        if offset < 0:
            return commit.skipped_ms == self.world.skipped_ms
        return self._commits[offset].acknowledged_s < commit.began_s
