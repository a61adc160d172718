"""No right depends on metadata that is behind (SAFETY.md, rule 26).

The broker's parts do whatever they are asked, like a controller or a coordinator that has the topic
although this broker does not know it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, cast

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.network.dispatch import Dispatcher
from broker.api.security.forwarded import FORWARDED_APIS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Operation, ResourceType
from ottla.protocol.api import ApiKey
from tests.support.broker.error_codes import error_codes
from tests.support.broker.lagging_broker import CLIENT, Broker, id_paths
from tests.support.broker.willing_broker import GROUP, TOPIC
from tests.support.security.required_rights import (
    CASES,
    MISSING,
    Case,
    Need,
    allowed,
    allowed_all_but,
)

VERSIONS_MAX = {spec.api_key: spec.max_version for spec in load_all_handlers()}


def newest(case: Case) -> Case:
    return replace(case, version=VERSIONS_MAX[case.key])


def is_forwarded(case: Case) -> bool:
    broker = Broker(allowed_all_but(CLIENT))
    broker.send(case)
    return bool(broker.forwarded())


OF_THE_TOPIC = [
    one
    for one in MISSING
    if one.values[1].rights[0][1:] == (ResourceType.TOPIC, TOPIC)
    and not one.values[1].omits_unauthorized
]
BY_NAME = [pytest.param(*one.values, False, id=one.id) for one in OF_THE_TOPIC]
BY_ID = [
    pytest.param(newest(case), need, True, id=f"{one.id}-by-id")
    for one in OF_THE_TOPIC
    for case, need in [cast(tuple[Case, Need], one.values)]
    if id_paths(newest(case))
]
TO_THE_CONTROLLER = [
    one
    for one in MISSING
    for case, need in [cast(tuple[Case, Need], one.values)]
    if is_forwarded(case) and not need.is_for_response
    # The other rights of a heartbeat are those of the coordinator's part.
    if need.status or case.key is not ApiKey.STREAMS_GROUP_HEARTBEAT
]


def test_every_request_that_names_topics_by_id_is_sent() -> None:
    with_ids = {
        key for key, version in VERSIONS_MAX.items() if id_paths(Case(key, version, {}, ()))
    }
    assert {one.values[0].key for one in BY_ID} == with_ids


def test_the_table_has_the_requests_that_reach_the_controller() -> None:
    on_demand = {ApiKey.METADATA, ApiKey.STREAMS_GROUP_HEARTBEAT}
    forwarded = {case.key for case in CASES if is_forwarded(case)}
    assert forwarded | {ApiKey.OTTLA_CALL} == FORWARDED_APIS | on_demand


@pytest.mark.parametrize("arrives", [False, True], ids=["unknown", "known-after-dispatch"])
@pytest.mark.parametrize(("case", "need", "by_id"), BY_NAME + BY_ID)
def test_a_topic_that_the_broker_does_not_know_needs_the_same_right(
    case: Case, need: Need, by_id: bool, arrives: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = Broker(allowed_all_but(CLIENT, *need.rights))
    broker.forget_topic()
    dispatch = Dispatcher.dispatch

    def dispatch_and_learn(*arguments: Any, **named: Any) -> Any:
        exchange = dispatch(*arguments, **named)
        broker.learn_topic()
        return exchange

    if arrives:
        monkeypatch.setattr(Dispatcher, "dispatch", dispatch_and_learn)
    response = broker.send(case, by_id=by_id)
    assert error_codes(response) - {ErrorCode.NONE}
    assert need.is_for_response or not (broker.changed or broker.forwarded())
    assert broker.fake_broker.partitions[TOPIC, 0].reads == 0


@pytest.mark.parametrize(("case", "need"), TO_THE_CONTROLLER)
def test_a_right_that_was_removed_is_missing_on_a_broker_that_is_behind(
    case: Case, need: Need
) -> None:
    broker = Broker(allowed_all_but(CLIENT))
    broker.on_catch_up(lambda: broker.learn_acls(allowed_all_but(CLIENT, *need.rights)))
    response = broker.send(case)
    assert broker.forwarded() == set()
    assert need.status in str(response) if need.status else need.code in error_codes(response)


@pytest.mark.parametrize(("case", "need"), TO_THE_CONTROLLER)
def test_a_broker_that_cannot_catch_up_forwards_nothing(case: Case, need: Need) -> None:
    def time_out() -> None:
        raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "no controller")

    broker = Broker(allowed_all_but(CLIENT))
    broker.on_catch_up(time_out)
    broker.send(case)
    assert broker.forwarded() == set()


@pytest.mark.parametrize("by_id", [False, True])
def test_a_client_with_the_right_deletes_a_topic_that_the_broker_learns_of_late(
    by_id: bool,
) -> None:
    broker = Broker(allowed(CLIENT, (Operation.DELETE, ResourceType.TOPIC, TOPIC)))
    broker.forget_topic()
    broker.on_catch_up(broker.learn_topic)
    broker.send(Case(ApiKey.DELETE_TOPICS, 6, {"topics": [{"name": TOPIC}]}, ()), by_id=by_id)
    assert broker.forwarded() == {"delete_topics"}


def test_offsets_of_a_topic_that_arrives_during_the_request_are_unknown_and_not_absent() -> None:
    broker = Broker(allowed_all_but(CLIENT))
    broker.forget_topic()
    groups: Any = broker.fake_broker.services.groups
    fetch = groups.fetch

    def fetch_and_learn(request: Any) -> Any:
        broker.learn_topic()
        return fetch(request)

    groups.fetch = fetch_and_learn
    asked = {"groups": [{"group_id": GROUP, "topics": [{"partition_indexes": [0]}]}]}
    response = broker.send(Case(ApiKey.OFFSET_FETCH, 10, asked, ()), by_id=True)
    assert ErrorCode.UNKNOWN_TOPIC_ID in error_codes(response)
