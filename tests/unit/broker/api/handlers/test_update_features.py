from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from broker.api.handlers import update_features
from broker.control.config_admin import FeatureAdmin
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.update_features_request import FeatureUpdateKey, UpdateFeaturesRequest
from ottla.protocol.messages.update_features_response import UpdateFeaturesResponse
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.fake_broker import FakeBroker

FEATURE = "transaction.version"


@pytest.fixture
def controller(fake_broker: FakeBroker) -> DecidingController:
    controller = DecidingController()
    fake_broker.services.controller.features = FeatureAdmin(cast(Any, controller), controller.cache)
    return controller


def call(
    fake_broker: FakeBroker,
    version: int,
    level: int,
    *,
    downgrade: bool = False,
    upgrade_type: int = 1,
) -> UpdateFeaturesResponse:
    request = UpdateFeaturesRequest(
        1_000, [FeatureUpdateKey(FEATURE, level, downgrade, upgrade_type)]
    )
    context = fake_broker.context(ApiKey.UPDATE_FEATURES, version)
    reply = asyncio.run(cast(Any, update_features.handle(fake_broker.services, context, request)))
    return UpdateFeaturesResponse.decode(reply.encode(version), version)


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("upgrade_type", [2, 3])
def test_a_downgrade_is_asked_for(
    fake_broker: FakeBroker, controller: DecidingController, version: int, upgrade_type: int
) -> None:
    refused = call(fake_broker, version, 1)
    assert refused.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert refused.error_message
    assert [r.error_code for r in refused.results] == [refused.error_code] * (version < 2)
    assert FEATURE not in controller.cluster.state.features
    done = call(fake_broker, version, 1, downgrade=True, upgrade_type=upgrade_type)
    assert done.error_code == 0
    assert [(r.feature, r.error_code) for r in done.results] == [(FEATURE, 0)] * (version < 2)
    assert controller.cluster.state.features[FEATURE] == 1


def test_an_unknown_type_of_upgrade(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    assert call(fake_broker, 2, 1, upgrade_type=4).error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert controller.commands == []


def test_what_kafka_features_sends_along_with_a_release_holds_always(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    levels = {"kraft.version": 1, "eligible.leader.replicas.version": 1, FEATURE: 2}
    request = UpdateFeaturesRequest(
        1_000, [FeatureUpdateKey(name, level) for name, level in levels.items()]
    )
    context = fake_broker.context(ApiKey.UPDATE_FEATURES, 2)
    reply = asyncio.run(cast(Any, update_features.handle(fake_broker.services, context, request)))
    assert reply.error_code == 0
    (command,) = controller.commands
    assert [one.name for one in command.update_features.updates] == [FEATURE]


def test_eligible_leader_replicas_cannot_be_turned_off(
    fake_broker: FakeBroker, controller: DecidingController
) -> None:
    update = FeatureUpdateKey("eligible.leader.replicas.version", 0, upgrade_type=2)
    context = fake_broker.context(ApiKey.UPDATE_FEATURES, 2)
    request = UpdateFeaturesRequest(1_000, [update])
    reply = asyncio.run(cast(Any, update_features.handle(fake_broker.services, context, request)))
    assert reply.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert "is always 1" in reply.error_message
    assert controller.commands == []


@pytest.mark.parametrize(
    ("finalized", "wanted", "is_accepted"),
    [(25, 0, True), (25, 2, False), (26, 2, True), (28, 1, True), (26, 0, False), (26, 3, False)],
)
def test_share_version_follows_metadata_version_and_reaches_no_controller(
    fake_broker: FakeBroker,
    controller: DecidingController,
    finalized: int,
    wanted: int,
    is_accepted: bool,
) -> None:
    controller.cache.state.features["metadata.version"] = finalized
    request = UpdateFeaturesRequest(1_000, [FeatureUpdateKey("share.version", wanted)])
    context = fake_broker.context(ApiKey.UPDATE_FEATURES, 2)
    response = asyncio.run(
        cast(Any, update_features.handle(fake_broker.services, context, request))
    )
    assert response.error_code == (0 if is_accepted else ErrorCode.INVALID_UPDATE_VERSION)
    assert not any(command.update_features.updates for command in controller.commands)
