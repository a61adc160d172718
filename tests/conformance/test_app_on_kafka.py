"""The stories of listeners on Apache Kafka."""

from __future__ import annotations

import pytest

from tests.support.app.app_stories import (
    BROKER_SETTINGS,
    STORIES,
    assert_story_passed,
    run_selected,
)
from tests.support.kafka.apache_kafka import ApacheKafka


@pytest.fixture(scope="module")
def outcomes(request, tmp_path_factory):
    # Kafka's default. librdkafka drops a response that takes longer, and Kafka never repeats the
    # assignment in it.
    settings = {**BROKER_SETTINGS, "group.consumer.heartbeat.interval.ms": "5000"}
    with ApacheKafka(tmp_path_factory.mktemp("app") / "kafka", settings=settings) as kafka:
        return run_selected(request, {"bootstrap.servers": kafka.bootstrap})


@pytest.mark.parametrize("story", STORIES)
def test_listeners(outcomes, story):
    assert_story_passed(outcomes[story])
