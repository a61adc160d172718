"""The power of all brokers and controllers fails at once, and returns to one after the other."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection

from tests.simulation.world import World

SERVING_S_MAX = 45.0
"""Two of three nodes must serve every partition this long after their start (rule 69)."""
_POLL_S = 0.002
_STEP_WAIT_S_MAX = 2.0


async def cut_at_any_step(world: World) -> None:
    """Cut the power at a random time, inside a disk operation, or right after a command."""
    chance = world.chance
    running = [node for node in world.brokers.values() if node.process.running]
    step = chance.choice(("time", "disk operation", "command"))
    if step == "disk operation" and running:
        node = chance.choice(running)
        node.disk.on_crash = node.process.kill
        node.disk.crash_after(chance.randrange(100))
        await wait_at_most(_STEP_WAIT_S_MAX, lambda: not node.process.alive)
    elif step == "command":
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_STEP_WAIT_S_MAX):
                for _ in range(chance.randint(1, 6)):
                    world.has_committed.clear()
                    await world.has_committed.wait()
    else:
        await asyncio.sleep(chance.random() * 0.5)
    for broker_id in world.brokers:
        world.kill_broker(broker_id, power=True)
    for node_id in world.controllers:
        world.kill_controller(node_id, power=True)


async def restore_power(world: World, *, away: Collection[int] = (), gap_s: float = 0.3) -> None:
    """Start the stopped brokers and controllers that are not `away`, up to `gap_s` apart."""
    nodes = {**world.brokers, **world.controllers}
    for node_id in world.chance.sample([*nodes], len(nodes)):
        if node_id not in away and not nodes[node_id].process.alive:
            await asyncio.sleep(world.chance.random() * gap_s)
            start = world.start_broker if node_id in world.brokers else world.start_controller
            start(node_id)


def choose_machine(world: World) -> tuple[int, int]:
    """Return the ids of a broker and of the controller that shares its machine."""
    return world.chance.choice([*zip(world.brokers, world.controllers, strict=True)])


async def wait_at_most(seconds: float, condition: Callable[[], bool]) -> None:
    """Wait until `condition` holds, or the time is over."""
    for _ in range(round(seconds / _POLL_S)):
        if condition():
            return
        await asyncio.sleep(_POLL_S)
