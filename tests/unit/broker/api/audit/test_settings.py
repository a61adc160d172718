from __future__ import annotations

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.settings.loading import load
from ottla.core.errors import ConfigError
from ottla.core.identifiers import AUDIT_TOPIC
from tests.support.broker.node_settings import CLUSTER_ID, node_settings


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state", "a b", "é"])
def test_the_log_is_not_written_to_a_topic_of_the_brokers_or_without_a_legal_name(
    name: str,
) -> None:
    with pytest.raises(ConfigError, match=r"audit\.log\.topic"):
        validate(node_settings(audit_log_topic=name))


@pytest.mark.parametrize(
    ("line", "topic", "only_changes"),
    [
        ("", AUDIT_TOPIC, True),
        ('audit.log.topic = ""', None, False),
        ('audit.log.topic = "audit"', "audit", False),
        ('audit.log.topic = "__ottla_audit"', AUDIT_TOPIC, False),
        ('audit.log.file = "audit.log"', None, False),
        ("audit.log.logins = true", AUDIT_TOPIC, False),
    ],
)
def test_the_default_log_applies_only_without_audit_settings(
    line: str, topic: str | None, only_changes: bool
) -> None:
    text = f'node.id = 1\ncluster.id = "{CLUSTER_ID}"\n{line}'
    settings = load(NodeSettings, text=text).settings
    assert settings.audit.fault() is None
    assert settings.audit.topic == topic
    assert settings.audit.records_only_changes(settings.given) is only_changes
