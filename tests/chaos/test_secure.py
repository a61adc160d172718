"""All certificates of a loaded cluster are replaced, and a node restarts with the new ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla.client.admin import Admin
from tests.chaos import secure
from tests.chaos.clients import Producer, campaign_settings
from tests.chaos.history import TopicHistory
from tests.support.waiting import wait_until


def test_no_send_fails_while_all_certificates_are_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(secure, "RENEW_SECONDS", 6.0)
    topic = TopicHistory("orders", 3, True)
    with secure.secure_cluster(tmp_path, {}) as (cluster, security):
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic(topic.name, topic.partitions)
        before = security.shown_certificates()
        producer = Producer(campaign_settings(security.client, topic), topic, per_second=200)
        producer.start()
        with security:
            wait_until(lambda: not before & security.shown_certificates(), pause_seconds=0.2)
            cluster.restart(2)
        wait_until(producer.mark())
        wait_until(lambda: len(topic.acks) > 500)
        producer.finish()
    assert security.renewals > 0
    assert topic.failed == []
    assert len(topic.acks) == sum(topic.sent.values())
