"""An operator who upgrades the controllers while everything else goes wrong."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from broker.control.client import ControllerClient
from controller.decisions.upgrades import THIS_RELEASE
from controller.metadata.rules import METADATA_VERSION_FEATURE, finalized_level
from controller.metadata.state import ALL_BROKERS, BROKER
from ottla.core.configs.broker_configs import POLICY_ADMIN_SETTINGS
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode
from ottla.core.levels import Level

if TYPE_CHECKING:
    from tests.simulation.clients import Client
    from tests.simulation.world import World

PAUSE_S: Final = 0.5
UPGRADE_SHARE: Final = 0.6
CALL_S: Final = 2.0
CALL_MS: Final = 1_500


class Upgrader:
    """Upgrades the controllers. `run` ends once the level is finalized and the faults are over.

    The cluster begins with controllers of the previous release. They are restarted with this
    release one after the other, and then the level is finalized. All the while a setting is changed
    that only the new level accepts. The operator asks for the new level again and again, also when
    it is too early.
    """

    def __init__(self, world: World, client: Client) -> None:
        self._world = world
        self._client = client
        self._chance = world.random()

    async def run(self) -> None:
        world, chance = self._world, self._chance
        while world.troubled or finalized_level(world.oracle.state) < Level.LATEST:
            await asyncio.sleep(chance.expovariate(1 / PAUSE_S))
            await self._change_setting()
            older = [one for one in world.controllers.values() if one.software != THIS_RELEASE]
            if older and chance.random() < UPGRADE_SHARE:
                world.upgrade_controller(chance.choice(older).node_id)
            if finalized_level(world.oracle.state) < Level.LATEST:
                await self._finalize()

    async def _change_setting(self) -> None:
        value = self._chance.choice(("flush.ms", "flush.messages", "segment.jitter.ms"))
        changes = [ConfigChange(POLICY_ADMIN_SETTINGS.name, ConfigOperation.SET, value)]

        async def change(client: ControllerClient) -> ErrorCode:
            await client.configs.alter(BROKER, ALL_BROKERS, changes, timeout_ms=CALL_MS)
            return ErrorCode.NONE

        if await self._ask(change) == ErrorCode.NONE:
            self._world.counts["changes that need the new level"] += 1

    async def _finalize(self) -> None:
        async def finalize(client: ControllerClient) -> ErrorCode:
            wanted = [(METADATA_VERSION_FEATURE, Level.LATEST, False)]
            await client.features.update(wanted, validate_only=False, timeout_ms=CALL_MS)
            return ErrorCode.NONE

        code = await self._ask(finalize)
        self._world.note("upgrader", "finalize: %s", code)
        if code == ErrorCode.INVALID_UPDATE_VERSION:
            self._world.counts["levels refused"] += 1
        elif finalized_level(self._world.oracle.state) == Level.LATEST and self._world.troubled:
            self._world.counts["levels finalized amid faults"] += 1

    async def _ask(self, change: object) -> object:
        client = self._client
        return await client.call(self._chance.choice(client.brokers), "administer", change, CALL_S)
