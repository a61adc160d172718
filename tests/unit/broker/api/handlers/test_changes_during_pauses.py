"""A list of all topics or users has no error for one that is deleted while the list is made."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import describe_topic_partitions, describe_user_scram_credentials
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.messages.describe_topic_partitions_request import DescribeTopicPartitionsRequest
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
)
from storage.process.slicing import Work
from tests.support.in_loop import in_loop
from tests.support.turns.large_cluster import LargeCluster
from tests.support.turns.measuring import LISTENER


@pytest.fixture(autouse=True)
def every_step_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.process.slicing.turns.TURN_MS", 0)


def paused(handler: Any, cluster: LargeCluster, request: Any) -> Work[Any]:
    session = SimpleNamespace(listener_name=LISTENER, client_software="")
    context = SimpleNamespace(session=session)
    work = Work(lambda: handler.handle(cluster.services, context, request))
    assert not work.advance()
    return work


@in_loop
async def test_a_list_of_all_topics_omits_a_deleted_one() -> None:
    cluster = LargeCluster(100)
    *kept, last = sorted(cluster.names)
    work = paused(describe_topic_partitions, cluster, DescribeTopicPartitionsRequest([]))
    del cluster.state.topics[cluster.state.topic_ids.pop(last)]
    assert [topic.name for topic in (await work).topics] == kept


@in_loop
async def test_a_list_of_all_users_omits_a_deleted_one() -> None:
    cluster = LargeCluster()
    users = [f"user-{number:03}" for number in range(100)]
    credentials = cluster.state.scram_credentials
    for user in users:
        credentials[user, ScramMechanism(1)] = ScramCredential(b"salt", b"a", b"b", 4096)
    work = paused(describe_user_scram_credentials, cluster, DescribeUserScramCredentialsRequest())
    del credentials[users.pop(), ScramMechanism(1)]
    assert [one.user for one in (await work).results] == users
