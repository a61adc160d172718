"""Keeps the names of topics out of reports on the cluster, unless the user may see the topic."""

from __future__ import annotations

import re
from collections.abc import Container
from typing import Final

from broker.api.security.access import Access, Operation, ResourceType
from broker.api.security.authorizer import Authorizer
from broker.api.security.permissions import Permission
from broker.api.security.session import Session

HIDDEN: Final = "<hidden>"
DESCRIBABLE: Final = Access(Operation.DESCRIBE, ResourceType.TOPIC)
_ACCESS: Final = Access(Operation.DESCRIBE, ResourceType.TOPIC, or_cluster=Operation.ALTER)
"""The right to see a topic's name.

Alter on the cluster is enough, because such a user can grant any right, and must see its own
restores.
"""
_LIST: Final = re.compile(r"((topic|partition)s? \()([^()]*)")
"""Matches a list of topics or partitions as `ottla.core.health.problems.named` writes it.

The list may name topics that only the archive has.
"""
_NAME: Final = re.compile(r"[\w.-]+")
_PARTITION: Final = re.compile(r"(?<![\w.-])[\w.-]+(?=-\d+\b)")


class VisibleTopics:
    def __init__(
        self,
        authorizer: Authorizer,
        session: Session,
        existing: Container[str],
        access: Access = _ACCESS,
    ) -> None:
        self.covers = Permission(authorizer, session, access).covers
        self._existing = existing

    def name(self, topic: str) -> str:
        return topic if self.covers(topic) else HIDDEN

    def text(self, sentence: str) -> str:
        """Return the sentence with the hidden topics masked in its lists and partition names."""

        def in_list(found: re.Match[str]) -> str:
            opening, noun, names = found.groups()
            pattern = _NAME if noun == "topic" else _PARTITION
            return opening + pattern.sub(lambda one: self.name(one[0]), names)

        def elsewhere(found: re.Match[str]) -> str:
            return self.name(found[0]) if found[0] in self._existing else found[0]

        return _PARTITION.sub(elsewhere, _LIST.sub(in_list, sentence))
