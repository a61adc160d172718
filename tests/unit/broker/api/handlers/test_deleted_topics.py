"""The rights to list, undelete and purge deleted topics."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from broker.api.handlers import delete_topics
from broker.api.handlers.calls.old_form import deleted_topic_entries
from broker.api.security.access import CLUSTER_NAME, Operation
from broker.api.security.session import ANONYMOUS
from broker.control.requests import TopicResult
from controller.metadata.state import (
    ClusterState,
    DeletedPartitions,
    DeletedTopic,
    PartitionMetadata,
    UndeletionInfo,
)
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import uuid_text
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.deleted_topics import UNDELETE, UndeletableTopic, deleted_name
from ottla.protocol.messages.create_topics_request import CreatableTopicConfig
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest
from tests.support.broker.authorizer import Refusing
from tests.support.broker.fake_broker import FakeBroker
from tests.unit.broker.api.handlers.create_topics_calls import call, made, topic

ID = bytes([7] * 16)
REFUSED = ErrorCode.TOPIC_AUTHORIZATION_FAILED
OWN_DELETION = UndeletionInfo(5, 9, {}, deleted_by=ANONYMOUS)
"""A deletion by the principal of the fake broker's sessions."""


def prepare(
    fake_broker: FakeBroker,
    without: Operation | None = None,
    undeletion: UndeletionInfo = OWN_DELETION,
) -> None:
    state = fake_broker.services.metadata.state = ClusterState()
    state.replay(DeletedTopic(ID, "gone", (1,), undeletion))
    state.replay(DeletedPartitions(ID, (PartitionMetadata(ID, 0, (1,), (1,), 1, 0, 0),)))
    refused = [] if without is None else [(without, "gone")]
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME, *refused)


def undelete(
    fake_broker: FakeBroker, name: str, value: str = uuid_text(ID), count: int = -1
) -> int:
    fake_broker.controller.respond = made
    asked = topic(name, count, -1, configs=[CreatableTopicConfig(UNDELETE, value)])
    code = call(fake_broker, asked).topics[0].error_code
    assert bool(fake_broker.controller.calls) == (code == 0)
    return code


@pytest.mark.parametrize(
    ("without", "name", "code"),
    [
        (None, "other", 0),
        (Operation.DELETE, "gone", REFUSED),
        (Operation.DELETE, "other", REFUSED),
        (Operation.READ, "gone", 0),
        (Operation.READ, "other", REFUSED),
    ],
)
def test_an_undeletion_needs_delete_and_under_another_name_also_read(
    fake_broker: FakeBroker, without: Operation | None, name: str, code: int
) -> None:
    prepare(fake_broker, without)
    assert undelete(fake_broker, name) == code


def test_an_undeletion_that_this_broker_cannot_check_is_not_forwarded(
    fake_broker: FakeBroker,
) -> None:
    prepare(fake_broker)
    assert undelete(fake_broker, "gone", uuid_text(bytes([8] * 16))) == ErrorCode.INVALID_CONFIG
    assert undelete(fake_broker, "gone", "no id") == ErrorCode.INVALID_CONFIG
    assert undelete(fake_broker, "gone", count=3) == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("without", [None, Operation.DESCRIBE])
def test_the_list_has_what_the_client_may_describe(
    fake_broker: FakeBroker, without: Operation | None
) -> None:
    prepare(fake_broker, without)
    assert listed(fake_broker) == ([] if without else [UndeletableTopic("gone", ID, 1, 5, 9)])


@pytest.mark.parametrize("without", [None, Operation.DELETE])
def test_a_purge_needs_delete_on_the_former_name(
    fake_broker: FakeBroker, without: Operation | None
) -> None:
    prepare(fake_broker, without)
    fake_broker.controller.respond = lambda _: [
        TopicResult("", ErrorCode.NONE, None, ID, -1, -1, {})
    ]
    request = DeleteTopicsRequest(topic_names=[deleted_name("gone", ID)])
    context = fake_broker.context(ApiKey.DELETE_TOPICS, 5)
    response: Any = asyncio.run(delete_topics.handle(fake_broker.services, context, request))
    assert response.responses[0].error_code == (REFUSED if without else 0)
    assert bool(fake_broker.controller.calls) == (without is None)


def listed(fake_broker: FakeBroker) -> list[UndeletableTopic]:
    session = fake_broker.context(ApiKey.DESCRIBE_CONFIGS, 4).session
    entries = deleted_topic_entries(fake_broker.services, session)
    return [UndeletableTopic.decode(entry.value or "") for entry in entries]


@pytest.mark.parametrize("deleted_by", ["User:other", ""])
@pytest.mark.parametrize("is_administrator", [False, True])
def test_only_an_administrator_lists_and_undeletes_what_another_user_deleted(
    fake_broker: FakeBroker, deleted_by: str, is_administrator: bool
) -> None:
    prepare(fake_broker, undeletion=UndeletionInfo(5, 9, {}, deleted_by=deleted_by))
    refused = [] if is_administrator else [(Operation.ALTER, CLUSTER_NAME)]
    fake_broker.services.authorizer = Refusing(*refused)
    assert bool(listed(fake_broker)) == is_administrator
    assert undelete(fake_broker, "gone") == (0 if is_administrator else REFUSED)


def test_the_list_says_that_a_topic_is_erased(fake_broker: FakeBroker) -> None:
    prepare(fake_broker, undeletion=replace(OWN_DELETION, erased={1: (0,)}))
    assert [topic.is_erased for topic in listed(fake_broker)] == [True]


@pytest.mark.parametrize(("principal", "stored"), [("User:bob", "User:bob"), (ANONYMOUS, "")])
def test_a_deletion_names_its_principal_unless_the_client_is_anonymous(
    fake_broker: FakeBroker, principal: str, stored: str
) -> None:
    fake_broker.controller.respond = lambda _: [
        TopicResult("t", ErrorCode.NONE, None, ID, -1, -1, {})
    ]
    context = fake_broker.context(ApiKey.DELETE_TOPICS, 5)
    context.session.principal = principal
    request = DeleteTopicsRequest(topic_names=["t"])
    asyncio.run(delete_topics.handle(fake_broker.services, context, request))
    assert fake_broker.controller.deleted_by == stored
