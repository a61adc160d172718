"""Masks topic names in the cluster's health reports, unless the user may describe the topic.

A report is a list of *problems*, which `ottla doctor` prints. Each problem has a *cause*, which is
a sentence, and a *remedy*, which consists of *steps* such as commands. Topic names are found in
these texts by regular expressions.
"""

from __future__ import annotations

import json
import re
from collections.abc import Container, Set
from typing import Final

from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import Authorizer
from broker.api.security.permissions import PermissionChecker
from broker.api.security.session import Session
from ottla.core.health.problems import encode_report_within_limit
from ottla.core.health.steps import Action, manual_step, steps_as_json

HIDDEN_NAME_PLACEHOLDER: Final = "<hidden>"
REMEDY_STEP_FOR_HIDDEN_TOPICS: Final = manual_step(
    Action.INVESTIGATE, "a user who may describe all topics sees its cause and remedy"
)
"""Replaces the steps of a problem that concerns hidden topics."""
DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(Operation.DESCRIBE, ResourceType.TOPIC)
_SEE_TOPIC_NAME_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE, ResourceType.TOPIC, or_cluster_operation=Operation.ALTER
)
"""The right to see a topic's name.

Alter on the cluster is enough, because such a user can grant itself any right, and must see the
topics that it restores from the archive.
"""
_TOPIC_LIST_PATTERN: Final = re.compile(r"((topic|partition)s? \()([^()]*)")
"""Matches a list of topics or partitions as `ottla.core.health.problems.named` writes it.

The list may name topics that exist only in the archive (the cluster's backup storage).
"""
_NAME_PATTERN: Final = re.compile(r"[\w.-]+")
_TOPIC_OPTION_PATTERN: Final = re.compile(r"--topic[ =]([\w.-]+)")
_PARTITION_PATTERN: Final = re.compile(r"(?<![\w.-])[\w.-]+(?=-\d+\b)")
_TOPIC_ARGUMENT_PATTERN: Final = re.compile(r"(?<=--topic )[\w.-]+|(?<= )[\w.-]+(?=-recovered\b)")
"""Matches a topic in the command of a remedy."""


class TopicNameMasker:
    """Masks the names of the topics that one user may not see.

    `existing` has the names of all topics of the cluster.
    """

    def __init__(
        self,
        authorizer: Authorizer,
        session: Session,
        existing: Container[str],
        access: RequiredAccess = _SEE_TOPIC_NAME_ACCESS,
    ) -> None:
        self.covers = PermissionChecker(authorizer, session, access).covers
        self._existing = existing

    def name(self, topic: str) -> str:
        """Return the topic's name if the user may see it, and otherwise the placeholder."""
        return topic if self.covers(topic) else HIDDEN_NAME_PLACEHOLDER

    def text(self, sentence: str) -> str:
        """Return the sentence with the hidden topics masked in lists, partitions and commands."""

        def mask_list(found: re.Match[str]) -> str:
            opening, noun, names = found.groups()
            pattern = _NAME_PATTERN if noun == "topic" else _PARTITION_PATTERN
            return opening + pattern.sub(lambda topic: self.name(topic[0]), names)

        def mask_partition(found: re.Match[str]) -> str:
            return self.name(found[0]) if found[0] in self._existing else found[0]

        sentence = _TOPIC_ARGUMENT_PATTERN.sub(lambda found: self.name(found[0]), sentence)
        return _PARTITION_PATTERN.sub(mask_partition, _TOPIC_LIST_PATTERN.sub(mask_list, sentence))

    def report(self, report: str) -> str:
        """Return a result of `encode_problems` without the hidden topics.

        A remedy that names a hidden topic is withheld, since a masked command would not work.
        """
        entries = json.loads(report)
        for entry in entries:
            cause = self.text(entry["cause"])
            masked = {*_NAME_PATTERN.findall(entry["cause"])} - {*_NAME_PATTERN.findall(cause)}
            entry["cause"] = cause
            paths = (step.get("path", "") for step in entry.get("steps", ()))
            if self._mentions_hidden_topic(" ".join([entry["remedy"], *paths]), masked):
                entry.update(
                    remedy=REMEDY_STEP_FOR_HIDDEN_TOPICS.text,
                    steps=steps_as_json([REMEDY_STEP_FOR_HIDDEN_TOPICS]),
                )
        return encode_report_within_limit(entries)

    def _mentions_hidden_topic(self, remedy: str, masked: Set[str]) -> bool:
        """Return whether a remedy contains the name of a hidden topic.

        `masked` has the words that were already masked in the problem's cause, and which the remedy
        must not reveal either.
        """
        words = {*_NAME_PATTERN.findall(remedy)}
        topics = {word for word in words if word in self._existing} | {
            *_TOPIC_OPTION_PATTERN.findall(remedy)
        }
        is_covered = all(map(self.covers, topics))
        return not is_covered or not masked.isdisjoint(words) or self.text(remedy) != remedy
