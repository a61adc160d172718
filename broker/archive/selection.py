"""Decides which topics belong in the archive. Pure.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from controller.metadata.state import INTERNAL_TOPICS, ClusterState, TopicMetadata
from storage.config import LogConfig
from storage.process.slicing import paced

SCHEMAS_TOPIC: Final = "_schemas"
"""The schema registry's default topic.

If the registry uses another topic, the registry enables that topic's backup itself.
"""


def archived_topics(
    state: ClusterState, log_config: Callable[[TopicMetadata], LogConfig]
) -> list[TopicMetadata]:
    """Return the topics that belong in the archive, except those that a restore is still
    downloading.
    """
    topics = []
    for topic in paced([*state.topics.values()]):
        restore, config = state.restores.get(topic.topic_id), log_config(topic)
        if restore is not None and not restore.is_finished:
            if not restore.is_download:
                topics.append(topic)
        elif config.is_tiered or is_backed_up(state, topic, config):
            topics.append(topic)
    return topics


def is_backed_up(state: ClusterState, topic: TopicMetadata, config: LogConfig) -> bool:
    """Return whether restore points contain the topic."""
    restore = state.restores.get(topic.topic_id)
    if restore is not None and not restore.is_finished:
        return False
    return wants_backup(topic.name, config)


def wants_backup(name: str, config: LogConfig) -> bool:
    """Return whether the topic should be backed up.

    Offsets, transactional ids and schemas are backed up regardless of the settings.
    """
    return config.is_backed_up or name in INTERNAL_TOPICS or name == SCHEMAS_TOPIC
