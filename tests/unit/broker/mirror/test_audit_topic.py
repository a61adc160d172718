"""Each cluster keeps its own audit log, so a mirror link leaves `__ottla_audit` alone."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from broker.mirror.syncing.scope import LinkTopicScope
from broker.mirror.syncing.topics import is_selected
from ottla.client.model import TopicDescription
from ottla.core.identifiers import AUDIT_TOPIC
from tests.unit.controller.mirror_states import LINK, mirrored


def context() -> SimpleNamespace:
    """Return the context of a cluster whose own audit log is off."""
    return SimpleNamespace(state=mirrored().state, audit_topic=None, schemas_topic="_schemas")


@pytest.mark.parametrize("topics", [(), ("*",), (AUDIT_TOPIC, "orders")])
def test_no_link_selects_the_audit_topic(topics: tuple[str, ...]) -> None:
    link = replace(LINK, topics=topics)
    # A source of another kind or release does not mark the topic as internal.
    found = [TopicDescription(name, b"1" * 16, False, ()) for name in (AUDIT_TOPIC, "orders")]
    assert [topic.name for topic in found if is_selected(context(), link, topic)] == ["orders"]


def test_the_audit_topic_does_not_count_as_a_topic_that_the_target_serves() -> None:
    target = context()
    target.state.topic_ids.update({AUDIT_TOPIC: b"2" * 16, "local": b"3" * 16})
    scope = LinkTopicScope.of(target, LINK)
    assert (scope.others, scope.served) == (["local"], ["local"])
