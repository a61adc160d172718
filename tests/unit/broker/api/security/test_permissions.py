from __future__ import annotations

from typing import Any

from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import access_checks, is_fully_authorized, split_by_permission
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest, DeleteTopicState
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestTopic,
)
from tests.support.broker.authorizer import Refusing

READ_GROUP = RequiredAccess(Operation.READ, ResourceType.GROUP)
READ_TOPIC = RequiredAccess(Operation.READ, ResourceType.TOPIC)
KNOWN, UNKNOWN = b"k" * 16, b"u" * 16


def ask(
    authorizer: Refusing, access: tuple[RequiredAccess, ...], request: Any, version: int
) -> Any:
    session, names = Session("c", "L"), {KNOWN: "t"}
    found = split_by_permission(authorizer, session, access, request, version, names.get)
    asked = tuple(access_checks(access, type(request), version))
    assert is_fully_authorized(authorizer, session, asked, request, names.get) == (found[1] == [])
    return found


def commit(*topics: str) -> OffsetCommitRequest:
    return OffsetCommitRequest("g", topics=[OffsetCommitRequestTopic(name) for name in topics])


def test_a_request_that_is_allowed_is_left_as_it_is() -> None:
    request = commit("t")
    assert ask(Refusing("other"), (READ_GROUP, READ_TOPIC), request, 8) == (request, [])


def test_refused_topics_are_taken_out_one_by_one() -> None:
    left, refused = ask(Refusing("t"), (READ_GROUP, READ_TOPIC), commit("t", "u"), 8)
    assert left == commit("u")
    assert refused == [(commit("t"), ErrorCode.TOPIC_AUTHORIZATION_FAILED)]


def test_a_refused_group_is_the_end_of_the_request() -> None:
    request = commit("t", "u")
    left, refused = ask(Refusing("g", "t"), (READ_GROUP, READ_TOPIC), request, 8)
    assert left is None
    assert refused == [(request, ErrorCode.GROUP_AUTHORIZATION_FAILED)]


def test_topic_ids_are_looked_up_and_unknown_ones_are_left_to_the_handler() -> None:
    states = [DeleteTopicState(None, one) for one in (KNOWN, UNKNOWN)]
    states.append(DeleteTopicState("u", NIL_UUID))
    access = (
        RequiredAccess(Operation.DELETE, ResourceType.TOPIC, or_cluster_operation=Operation.DELETE),
    )
    refusing = Refusing("t", (Operation.DELETE, CLUSTER_NAME))
    left, refused = ask(refusing, access, DeleteTopicsRequest(states), 6)
    assert left.topics == states[1:]
    assert [part.topics for part, _ in refused] == [states[:1]]
    assert ask(Refusing("t"), access, DeleteTopicsRequest(states), 6)[1] == []


def test_the_cluster_is_asked_for_as_a_whole() -> None:
    request = ElectLeadersRequest()
    access = (RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),)
    assert ask(Refusing((Operation.READ, CLUSTER_NAME)), access, request, 2) == (request, [])
    left, refused = ask(Refusing(CLUSTER_NAME), access, request, 2)
    assert left is None
    assert refused == [(request, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)]


def test_what_a_handler_checks_is_not_asked_here() -> None:
    access = (RequiredAccess(Operation.READ, ResourceType.GROUP, checked_by_handler=True),)
    assert ask(Refusing("g"), access, commit(), 8)[1] == []


def test_names_are_found_in_parts_of_parts() -> None:
    topics = [AddPartitionsToTxnTopic("t"), AddPartitionsToTxnTopic("u")]
    request = AddPartitionsToTxnRequest([AddPartitionsToTxnTransaction("x", topics=topics)])
    assert ask(Refusing("x"), (READ_TOPIC,), request, 4) == (request, [])
    left, refused = ask(Refusing("t"), (READ_TOPIC,), request, 4)
    assert left.transactions[0].topics == topics[1:]
    assert [part.transactions[0].topics for part, _ in refused] == [topics[:1]]
