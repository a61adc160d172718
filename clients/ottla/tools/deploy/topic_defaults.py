"""Determines whether a change of a node's settings file can lose records, for example through a
shorter log.retention.ms.

`ottla deploy` and the Helm chart use this check before they change the settings. This module does
no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping

from ottla.core.configs.broker_configs import TOPIC_DEFAULTS
from ottla.core.configs.topic_configs import topic_defaults
from ottla.core.errors import ConfigError
from ottla.core.text.units import setting_value
from ottla.tools.apply.losses import Layers, loss
from ottla.tools.apply.model import BrokerDefaults


def read_topic_defaults(settings: Mapping[str, object]) -> dict[str, str]:
    """Return the topic defaults in a node's settings. Raises ConfigError for an invalid value."""
    values = {}
    for name, value in settings.items():
        if spec := TOPIC_DEFAULTS.get(name):
            text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
            values[name] = spec.canonical(setting_value(name, text))
            if fault := spec.fault(values[name]):
                raise ConfigError(fault)
    return topic_defaults(values)


def data_loss_from_new_defaults(before: Mapping[str, str], after: Mapping[str, str]) -> str | None:
    """Return how a topic can lose records through the new defaults, or None if none can.

    Some defaults matter only for topics that override another setting, such as a compacted topic.
    Several sample topics are therefore checked.
    """
    for overrides in ({}, {"cleanup.policy": "compact,delete"}, {"retention.ms": "86400000"}):
        old, new = Layers({**before, **overrides}, {}), Layers({**after, **overrides}, {})
        if reason := loss(old, new, [BrokerDefaults({}, {})]):
            return reason
    return None
