from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.handlers.api_versions import unsupported_version_response
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.api_versions_response import ApiVersionsResponse
from tests.support.broker.fake_broker import CLUSTER_ID, FakeBroker

HANDLER = next(spec for spec in load_all_handlers() if spec.api_key == ApiKey.API_VERSIONS)


def call(
    fake_broker: FakeBroker, version: int, name: str = "lib", software: str = "1.0"
) -> ApiVersionsResponse:
    reply: Any = HANDLER.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.API_VERSIONS, version),
        ApiVersionsRequest(name, software),
    )
    return ApiVersionsResponse.decode(reply.encode(version), version)


def subscribe(fake_broker: FakeBroker, *, has_subscriptions: bool) -> None:
    receiver = SimpleNamespace(instances=SimpleNamespace(has_subscriptions=has_subscriptions))
    fake_broker.services.telemetry = cast("Any", receiver)


def test_client_telemetry_is_offered_while_somebody_subscribes_to_it(
    fake_broker: FakeBroker,
) -> None:
    def offered() -> set[int]:
        return {one.api_key for one in call(fake_broker, 4).api_keys}

    both = {int(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS), int(ApiKey.PUSH_TELEMETRY)}
    without = offered()
    assert not both & without
    subscribe(fake_broker, has_subscriptions=True)
    assert offered() == without | both
    subscribe(fake_broker, has_subscriptions=False)
    assert offered() == without


def test_every_handler_is_told_once_and_within_what_the_codec_knows(
    fake_broker: FakeBroker,
) -> None:
    subscribe(fake_broker, has_subscriptions=True)
    told = {k.api_key: (k.min_version, k.max_version) for k in call(fake_broker, 4).api_keys}
    of_kafka = [spec for spec in load_all_handlers() if spec.api_key is not ApiKey.OTTLA_CALL]
    assert told == {int(s.api_key): (s.min_version, s.max_version) for s in of_kafka}
    assert len(told) == len(of_kafka)
    for spec in load_all_handlers():
        codec = api_spec(spec.api_key)
        assert codec.min_version <= spec.min_version <= spec.max_version <= codec.max_version


def test_produce_is_told_from_version_0() -> None:
    assert next(s for s in load_all_handlers() if s.api_key == ApiKey.PRODUCE).min_version == 0


@pytest.mark.parametrize("version", range(6))
def test_features_are_told_where_the_version_has_them(
    fake_broker: FakeBroker, version: int
) -> None:
    response = call(fake_broker, version)
    assert response.error_code == 0
    supported = {f.name: (f.min_version, f.max_version) for f in response.supported_features}
    finalized = {f.name: f.max_version_level for f in response.finalized_features}
    if version < 3:
        assert (supported, finalized) == ({}, {})
        return
    assert finalized.keys() == {
        "metadata.version",
        "group.version",
        "transaction.version",
        "kraft.version",
        "eligible.leader.replicas.version",
    }
    assert finalized["eligible.leader.replicas.version"] == 1
    # Below version 4 a minimum of 0 makes old clients fail.
    assert version >= 4 or all(low >= 1 for low, _ in supported.values())
    assert version < 4 or supported["transaction.version"] == (0, 2)
    assert all(low <= finalized.get(name, 0) <= high for name, (low, high) in supported.items())
    assert response.finalized_features_epoch == fake_broker.metadata.offset


def test_a_feature_has_the_level_that_was_chosen_and_none_when_it_is_off(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.state.features["transaction.version"] = 1
    assert {f.name: f.max_version_level for f in call(fake_broker, 4).finalized_features}[
        "transaction.version"
    ] == 1
    fake_broker.state.features["transaction.version"] = 0
    assert "transaction.version" not in {f.name for f in call(fake_broker, 4).finalized_features}


@pytest.mark.parametrize(("name", "software"), [("", "1"), ("a b", "1"), ("-a", "1"), ("a", "")])
def test_a_client_with_an_illegal_name_is_refused(
    fake_broker: FakeBroker, name: str, software: str
) -> None:
    assert call(fake_broker, 3, name, software).error_code == ErrorCode.INVALID_REQUEST
    assert call(fake_broker, 2, name, software).error_code == 0


def test_the_session_keeps_the_software_of_the_client(fake_broker: FakeBroker) -> None:
    context = fake_broker.context(ApiKey.API_VERSIONS, 2)
    HANDLER.handle(fake_broker.services, context, ApiVersionsRequest())
    assert context.session.client_software == ""
    context.api_version = 3
    HANDLER.handle(fake_broker.services, context, ApiVersionsRequest("librdkafka", "2.11.0"))
    assert context.session.client_software == "librdkafka/2.11.0"


def test_an_unsupported_version_gets_a_response_in_version_0_with_the_range() -> None:
    response = ApiVersionsResponse.decode(unsupported_version_response(memoryview(b""), 99), 0)
    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert [(k.api_key, k.min_version, k.max_version) for k in response.api_keys] == [(18, 0, 5)]


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "code"),
    [
        (None, -1, ErrorCode.NONE),
        (CLUSTER_ID, 1, ErrorCode.NONE),
        (CLUSTER_ID, 2, ErrorCode.REBOOTSTRAP_REQUIRED),
        ("other", 1, ErrorCode.REBOOTSTRAP_REQUIRED),
        (CLUSTER_ID, -1, ErrorCode.INVALID_REQUEST),
        (None, 1, ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_client_learns_that_it_reached_another_cluster_or_node(
    fake_broker: FakeBroker, cluster_id: str | None, node_id: int, code: ErrorCode
) -> None:
    request = ApiVersionsRequest("lib", "1", cluster_id, node_id)
    response: Any = HANDLER.handle(
        fake_broker.services, fake_broker.context(ApiKey.API_VERSIONS, 5), request
    )
    assert response.error_code == code
    assert bool(response.api_keys) == (code is ErrorCode.NONE)


def test_share_and_streams_groups_are_finalized_with_level_26(fake_broker: FakeBroker) -> None:
    fake_broker.state.features["metadata.version"] = 26
    levels = {one.name: one.max_version_level for one in call(fake_broker, 5).finalized_features}
    assert (levels["share.version"], levels["streams.version"]) == (2, 1)
