"""Checks whether a topic may enable tiered storage (`remote.storage.enable`).

A tiered topic keeps its old records in the *archive*, the cluster's folder or bucket for backups
and tiered records. This module checks the conditions that depend on the broker's settings file. The
controller checks all other conditions, but its decisions must not depend on such a file.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from controller.metadata.state import TOPIC
from ottla.core.configs.config_spec import split_list
from ottla.core.configs.topic_configs import (
    REMOTE_STORAGE_ENABLE,
    effective_topic_configs,
    is_tiered,
    topic_defaults,
)
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.control.settings import ControlSettings


class _Settings(Protocol):
    @property
    def control(self) -> ControlSettings: ...


class Broker(Protocol):
    """The part of `BrokerServices` (broker/api/handlers/services.py) that the check needs."""

    @property
    def node_id(self) -> int: ...
    @property
    def settings(self) -> _Settings: ...
    @property
    def metadata(self) -> MetadataCache: ...
    @property
    def archive(self) -> object | None: ...


def check_tiering(
    broker: Broker, topic: str, changed: Mapping[str, str | None], *, replace_all: bool
) -> None:
    """Raise INVALID_CONFIG if the changes enable tiering without an archive, or with compaction.

    In `changed`, None deletes a value. With `replace_all`, `changed` replaces all of the topic's
    settings.
    """
    if not is_tiered({REMOTE_STORAGE_ENABLE: changed.get(REMOTE_STORAGE_ENABLE) or ""}):
        return
    state = broker.metadata.state
    old_settings = state.configs.get((TOPIC, topic), {})
    if is_tiered(old_settings):
        return
    if broker.archive is None:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"{REMOTE_STORAGE_ENABLE} needs an archive: set ottla.archive.url on every broker",
        )
    new_settings = changed if replace_all else {**old_settings, **changed}
    effective = effective_topic_configs(
        {name: value for name, value in new_settings.items() if value is not None},
        topic_defaults(state.dynamic_broker_configs(broker.node_id)),
        broker.settings.control.topic_defaults,
    )
    if "compact" in split_list(effective["cleanup.policy"]):
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            "a compacted topic cannot be tiered; set cleanup.policy=delete",
        )
