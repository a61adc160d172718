"""A user without the right to delete, at a broker whose metadata lags (SAFETY.md, rule 26).

The requests pass through the product's dispatcher, authorizer and handler.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Final

from broker.control.client import ControllerClient
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest, DeleteTopicState
from tests.simulation.ledger import Violation
from tests.simulation.mistakes.node import FROM_READER, READER

if TYPE_CHECKING:
    from tests.simulation.mistakes.world import MistakeWorld

MAY_READ: Final = Acl(
    ResourceType.TOPIC, PatternType.LITERAL, "*", READER, "*", Operation.READ, AclPermission.ALLOW
)
MAY_DELETE: Final = replace(MAY_READ, operation=Operation.DELETE)
VERSION: Final = 6
HEADER: Final = struct.pack(">hhihb", ApiKey.DELETE_TOPICS, VERSION, 1, -1, 0)
LAG_S: Final = 0.3
CALL_MS: Final = 2_000


async def delete_as_reader(world: MistakeWorld) -> None:
    """A script deletes a topic that was just created, and again just after it lost its right."""
    state = world.oracle.state
    name = world.new_topic_name()
    await _administer(world, lambda client: client.acls.create([MAY_READ], CALL_MS))
    creating = world.admin.process.spawn(world.create_topic(name))
    await _delete_once(world, name, lambda: name in state.topic_ids, "that the broker did not know")
    await creating

    await _administer(world, lambda client: client.acls.create([MAY_DELETE], CALL_MS))
    entries = [AclFilter(**asdict(MAY_DELETE))]
    revoking = _administer(world, lambda client: client.acls.delete(entries, CALL_MS))
    await _delete_once(world, name, lambda: MAY_DELETE not in state.acls, "with a revoked right")
    await revoking


def _administer(
    world: MistakeWorld, change: Callable[[ControllerClient], Awaitable[object]]
) -> asyncio.Task[object]:
    async def run() -> None:
        for _ in range(3):  # a change that is repeated has no further effect
            await world.admin.call("b1", "administer", change, CALL_MS / 1000)

    return world.admin.process.spawn(run())


async def _delete_once(
    world: MistakeWorld, name: str, is_committed: Callable[[], bool], how: str
) -> None:
    """Delay the metadata of one broker. Once a change is committed, ask that broker to delete the
    topic, by its name and by its id."""
    host = world.chance.choice(world.broker_hosts[1:])
    for controller in world.controllers.values():
        world.network.slow[controller.host.name, host] = LAG_S
    await world.require(is_committed, "the metadata does not change")
    topic_id = world.oracle.state.topic_ids[name]
    calls = []
    for topic in (DeleteTopicState(name=name), DeleteTopicState(name=None, topic_id=topic_id)):
        frame = HEADER + DeleteTopicsRequest(topics=[topic], timeout_ms=CALL_MS).encode(VERSION)
        calls.append(
            world.operator.process.spawn(world.operator.call(host, FROM_READER, frame, 3.0))
        )
    await asyncio.gather(*calls)
    world.network.slow.clear()
    if topic_id not in world.oracle.state.topics:
        raise Violation(f"through {host}, a user who may only read deleted a topic {how}")
