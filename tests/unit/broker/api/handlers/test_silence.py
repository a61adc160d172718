"""Who may learn whether a client fetches a partition."""

from types import SimpleNamespace

import pytest

from broker.api.handlers.silence import consumer_idle_time_entries
from broker.api.security.access import ResourceType
from broker.api.security.session import Session
from ottla.core.health.silence import ConsumerPartitionKey


@pytest.mark.parametrize("refused", [None, ResourceType.GROUP, ResourceType.TOPIC])
def test_an_entry_needs_a_topic_and_the_rights_to_describe_it_and_the_group(fake_broker, refused):
    fake_broker.add_topic("t")
    services = fake_broker.services
    services.groups = SimpleNamespace(partition_of=lambda group_id: None)
    services.authorizer = SimpleNamespace(allows=lambda _, __, kind, name: kind is not refused)
    names = [
        ConsumerPartitionKey("app", "10.0.0.7", topic, 0).entry_name for topic in ("t", "unknown")
    ]
    entries = consumer_idle_time_entries(
        services, Session("c", "P"), "g", [*names, "session.timeout.ms"]
    )
    assert [one.name for one in entries] == ([] if refused else names[:1])
