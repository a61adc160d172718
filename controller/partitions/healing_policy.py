"""The settings of *healing*, the automatic replacement of dead brokers' replicas. Pure.

A value that was set at run time overrides the one in the active controller's settings file.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from controller.metadata.rules import finalized_level
from controller.metadata.state import ALL_BROKERS, BROKER, ClusterState
from controller.settings import ControllerSettings
from ottla.core.configs.broker_configs import (
    HEALING_DELAY_MS,
    HEALING_DISK_PERCENT,
    HEALING_ENABLE,
    HEALING_PAUSED,
)
from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.levels import Level

WAIT_FOR_MORE_BROKERS_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class HealingPolicy:
    delay_ms: int
    """How long a broker must be down before it counts as dead."""
    disk_percent_max: int
    """Healing fills a disk up to this percentage."""
    is_enabled: bool = True

    @classmethod
    def of(cls, state: ClusterState, settings: ControllerSettings) -> HealingPolicy:
        is_on = _setting_value(state, HEALING_ENABLE, settings.healing_enable) == "true"
        return cls(
            int(_setting_value(state, HEALING_DELAY_MS, settings.healing_delay_ms)),
            int(_setting_value(state, HEALING_DISK_PERCENT, settings.healing_disk_percent_max)),
            is_enabled=is_on and finalized_level(state) >= Level.HEALING,
        )

    @property
    def wait_for_more_brokers_ms(self) -> int:
        """How long healing waits for further brokers after one has started."""
        return min(WAIT_FOR_MORE_BROKERS_MS, self.delay_ms)


def is_paused(state: ClusterState) -> bool:
    return _setting_value(state, HEALING_PAUSED, False) == "true"


def _setting_value(state: ClusterState, spec: ConfigSpec, default: object) -> str:
    values = state.configs.get((BROKER, ALL_BROKERS), {})
    return values.get(spec.name, str(default)).strip().lower()
