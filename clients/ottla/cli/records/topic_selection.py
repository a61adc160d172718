"""The topics that `ottla consume` reads: those that are named, and those that match a pattern."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from ottla.core.errors import ConfigError
lazy from ottla.client.connections.cluster import Cluster

PATTERN_REFRESH_MS: Final = 5_000


def compile_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise ConfigError(
            f"'{text}' is no regular expression: {error}; write .* for any text, as in 'shop-.*'"
        ) from None


class TopicSelection:
    """The topics that are named or match a pattern.

    A pattern must match the whole name, as in Kafka, and never selects an internal topic. Raises
    ConfigError if a pattern matches no topic at the start.
    """

    def __init__(
        self, cluster: Cluster, named: Sequence[str], patterns: Sequence[re.Pattern[str]]
    ) -> None:
        self._cluster = cluster
        self._explicit_names = named
        self._patterns = patterns
        self._listed_ms = cluster.now_ms()
        self.names = self._list_topics()
        for pattern in patterns:
            if not any(map(pattern.fullmatch, self.names)):
                raise ConfigError(
                    f"no topic matches '{pattern.pattern}'; a pattern is a regular expression for "
                    "the whole name, as in 'shop-.*'"
                )

    def refresh(self) -> bool:
        """Match the patterns against the cluster's topics again, at most once in
        `PATTERN_REFRESH_MS`.

        Returns whether `names` changed.
        """
        if not self._patterns or self._cluster.now_ms() - self._listed_ms < PATTERN_REFRESH_MS:
            return False
        previous_names, self.names = self.names, self._list_topics() or self.names
        self._listed_ms = self._cluster.now_ms()
        return self.names != previous_names

    def _list_topics(self) -> list[str]:
        cluster, matching = self._cluster, []
        if self._patterns:
            topics = cluster.retry("listing the topics", lambda: cluster.metadata(None).topics)
            names = [topic.name for topic in topics if topic.name and not topic.is_internal]
            matching = [name for name in names if any(p.fullmatch(name) for p in self._patterns)]
        return list(dict.fromkeys([*self._explicit_names, *sorted(matching)]))
