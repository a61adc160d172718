"""Applies the settings that were changed at run time on top of the node's settings file."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.server.settings import NodeSettings
from broker.settings.loading import with_texts
from controller.metadata.state import ALL_BROKERS, BROKER
from ottla.core.configs.broker_configs import DYNAMIC_BROKER_CONFIGS, TOPIC_DEFAULTS
from ottla.core.errors import ConfigError

logger = logging.getLogger(__name__)

SettingsCallback = Callable[[NodeSettings], None]


class LiveSettings:
    """The current settings of a node: its file, overridden by the values set at run time.

    A value in the cluster's metadata, for this broker or for all brokers, takes precedence over the
    file (ottla/core/configs/broker_configs.py). Topic defaults are not handled here. The code that
    uses them reads them from the metadata, because all topics must be checked again when a default
    changes.

    `base` has the settings from the file and the environment. `now` has the effective settings.
    """

    def __init__(self, base: NodeSettings, cache: MetadataCache) -> None:
        self.base = base
        self.now = base
        self._cache = cache
        self._run_time_values: Mapping[str, str] = {}
        self._resources = {(BROKER, ALL_BROKERS), (BROKER, str(base.node_id))}
        self._listeners: list[SettingsCallback] = []
        cache.subscribe(self._on_delta)

    def subscribe(self, listener: SettingsCallback) -> None:
        """Call `listener` with the settings after every change of one of them."""
        self._listeners.append(listener)

    def reload(self, base: NodeSettings) -> None:
        """Apply a changed settings file. Values that were set at run time keep their precedence."""
        self.base, self.now = base, with_texts(base, self._run_time_values)
        for listener in self._listeners:
            listener(self.now)

    def _on_delta(self, delta: MetadataDelta) -> None:
        """Recompute the effective settings if a change of the metadata concerns this broker's
        settings.
        """
        if not delta.snapshot and delta.configs.isdisjoint(self._resources):
            return
        dynamic = self._cache.state.dynamic_broker_configs(self.base.node_id)
        values = {
            name: value
            for name, value in dynamic.items()
            if name in DYNAMIC_BROKER_CONFIGS and name not in TOPIC_DEFAULTS
        }
        if values == self._run_time_values:
            return
        try:
            self.now = with_texts(self.base, values)
        except ConfigError as error:
            # The controller accepted a value that this node rejects. The two may run different
            # releases.
            logger.error("a setting changed at run time is not used: %s", error)
            return
        for name in sorted(values.keys() | self._run_time_values.keys()):
            if values.get(name) != self._run_time_values.get(name):
                value_text = values.get(name, "as this node's file says")
                logger.info("%s is now %s", name, value_text)
        self._run_time_values = values
        for listener in self._listeners:
            listener(self.now)
