"""A network with a firewall in front of the internal ports."""

from __future__ import annotations

import asyncio
import random
from typing import Any, Literal

from tests.simulation.loop import PROCESS, Process, VirtualLoop
from tests.simulation.network import Host, Network, Unreachable
from tests.simulation.streams import End, Stream

Rule = Literal["refused", "dropped"]


class FirewalledNetwork(Network):
    """A rule applies to the connections that one host opens to another, also to those that are
    open already. Connections in the other direction still work, unlike on a link that is cut."""

    def __init__(self, loop: VirtualLoop, chance: random.Random) -> None:
        super().__init__(loop, chance)
        self.rules: dict[tuple[str, str], Rule] = {}

    def block(self, source: str, target: str, rule: Rule) -> None:
        self.rules[source, target] = rule
        for stream in [*self.streams]:
            if self._rule_of(stream) == "refused" and not stream.closed:
                stream.break_off(at_once=True)

    def _rule_of(self, stream: Stream) -> Rule | None:
        return self.rules.get((stream.client.host, stream.server.host))

    def _rule_to(self, host: str) -> Rule | None:
        return self.rules.get((PROCESS.get().host, host))

    def is_rejected(self, source: str, target: str) -> bool:
        return self.rules.get((source, target)) == "refused"

    def holds(self, source: End) -> bool:
        return self._rule_of(source.stream) == "dropped" or super().holds(source)

    def _accept(self, stream: Stream, target: Host, kind: str) -> None:
        match self._rule_of(stream):
            case "refused":
                stream.closed = True
                stream.cut_off(stream.client)
            case "dropped":
                self.loop.schedule(1.0, self._connect_late, stream, target, kind, 1)
            case None:
                super()._accept(stream, target, kind)

    def _call_arrives(
        self, caller: Process, target: Host, kind: str, request: Any, response: Any
    ) -> None:
        match self.rules.get((caller.host, target.name)):
            case "refused":
                self._respond(caller, target, response, None, Unreachable("refused"))
            case None:
                super()._call_arrives(caller, target, kind, request, response)

    async def refuses(self, host: str) -> bool:
        if (rule := self._rule_to(host)) is None:
            return await super().refuses(host)
        await asyncio.sleep(0.001 if rule == "refused" else 0.5)
        return rule == "refused"

    async def returns_ping(self, end: End) -> bool:
        while self._rule_of(end.stream) == "dropped":  # noqa: ASYNC110
            await asyncio.sleep(0.2)
        return await super().responds(end.peer.host)

    async def responds(self, host: str) -> bool:
        while self._rule_to(host) == "dropped":  # noqa: ASYNC110
            await asyncio.sleep(0.2)
        return self._rule_to(host) is None and await super().responds(host)
