from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from broker.api.handlers import alter_client_quotas, describe_client_quotas
from broker.control.config_admin import QuotaAdmin
from controller.metadata.state import QuotaEntity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_client_quotas_request as altered
from ottla.protocol.messages.alter_client_quotas_response import AlterClientQuotasResponse
from ottla.protocol.messages.describe_client_quotas_request import (
    ComponentData,
    DescribeClientQuotasRequest,
)
from ottla.protocol.messages.describe_client_quotas_response import DescribeClientQuotasResponse
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.fake_broker import FakeBroker

EXACT, DEFAULT, ANY = 0, 1, 2
U: QuotaEntity = (("user", "u"),)
U_C: QuotaEntity = (("user", "u"), ("client-id", "c"))
ANY_USER: QuotaEntity = (("user", None),)
C: QuotaEntity = (("client-id", "c"),)


def describe(
    fake_broker: FakeBroker, *components: ComponentData, strict: bool = False, version: int = 1
) -> set[QuotaEntity]:
    for number, entity in enumerate((U, U_C, ANY_USER, C)):
        fake_broker.state.quotas[entity] = {"producer_byte_rate": float(number)}
    context = fake_broker.context(ApiKey.DESCRIBE_CLIENT_QUOTAS, version)
    asked = DescribeClientQuotasRequest(list(components), strict)
    reply = cast(Any, describe_client_quotas.handle(fake_broker.services, context, asked))
    reply = DescribeClientQuotasResponse.decode(reply.encode(version), version)
    found = {
        tuple((part.entity_type, part.entity_name) for part in entry.entity): {
            value.key: value.value for value in entry.values
        }
        for entry in reply.entries or ()
    }
    assert all(found[entity] == fake_broker.state.quotas[entity] for entity in found)
    return set(found)


@pytest.mark.parametrize("version", [0, 1])
def test_quotas_are_found_by_whom_they_concern(fake_broker: FakeBroker, version: int) -> None:
    def found(*components: tuple[str, int, str | None], strict: bool = False) -> set[QuotaEntity]:
        wanted = [ComponentData(*component) for component in components]
        return describe(fake_broker, *wanted, strict=strict, version=version)

    assert found() == {U, U_C, ANY_USER, C}
    assert found(strict=True) == set()
    assert found(("user", EXACT, "u")) == {U, U_C}
    assert found(("user", EXACT, "u"), strict=True) == {U}
    assert found(("user", DEFAULT, None)) == {ANY_USER}
    assert found(("user", ANY, None)) == {U, U_C, ANY_USER}
    assert found(("user", EXACT, "u"), ("client-id", ANY, None)) == {U_C}
    assert found(("ip", ANY, None)) == set()


@pytest.mark.parametrize(
    ("component", "code"),
    [
        (("group", ANY, None), ErrorCode.UNSUPPORTED_VERSION),
        (("user", 3, None), ErrorCode.INVALID_REQUEST),
        (("user", EXACT, None), ErrorCode.INVALID_REQUEST),
        (("user", ANY, "u"), ErrorCode.INVALID_REQUEST),
    ],
)
def test_wrong_questions(
    fake_broker: FakeBroker, component: tuple[str, int, str | None], code: ErrorCode
) -> None:
    with pytest.raises(ProtocolError) as raised:
        describe(fake_broker, ComponentData(*component))
    assert raised.value.code == code
    failed = describe_client_quotas.fail(DescribeClientQuotasRequest(), 1, code, "why")
    assert (failed.error_code, failed.entries) == (code, None)


@pytest.mark.parametrize("version", [0, 1])
def test_quotas_are_changed_entity_by_entity(fake_broker: FakeBroker, version: int) -> None:
    controller = DecidingController()
    fake_broker.services.controller.quotas = QuotaAdmin(cast(Any, controller), controller.cache)
    controller.cluster.state.quotas[U] = {"producer_byte_rate": 5, "request_percentage": 3}
    request = altered.AlterClientQuotasRequest(
        [
            altered.EntryData(
                [altered.EntityData("user", "u")],
                [
                    altered.OpData("producer_byte_rate", 6),
                    altered.OpData("request_percentage", 0, True),
                ],
            ),
            altered.EntryData(
                [altered.EntityData("user", "twice")], [altered.OpData("request_percentage", 6)] * 2
            ),
            altered.EntryData([altered.EntityData("user", None)], [altered.OpData("bytes", 6)]),
        ]
    )
    context = fake_broker.context(ApiKey.ALTER_CLIENT_QUOTAS, version)
    reply = asyncio.run(
        cast(Any, alter_client_quotas.handle(fake_broker.services, context, request))
    )
    reply = AlterClientQuotasResponse.decode(reply.encode(version), version)
    assert [entry.error_code for entry in reply.entries] == [0, 42, 42]
    assert [entry.entity[0].entity_name for entry in reply.entries] == ["u", "twice", None]
    assert controller.cluster.state.quotas == {U: {"producer_byte_rate": 6}}


def test_quotas_of_addresses_are_described_apart_from_others(fake_broker: FakeBroker) -> None:
    address: QuotaEntity = (("ip", "10.0.0.1"),)
    fake_broker.state.quotas[address] = {"connection_creation_rate": 5.0}
    assert describe(fake_broker, ComponentData("ip", ANY, None)) == {address}
    assert describe(fake_broker, ComponentData("ip", EXACT, "10.0.0.1"), strict=True) == {address}
    assert describe(fake_broker, ComponentData("ip", DEFAULT, None)) == set()
    assert address not in describe(fake_broker, ComponentData("user", ANY, None))
    with pytest.raises(ProtocolError) as refusal:
        describe(fake_broker, ComponentData("ip", ANY, None), ComponentData("user", ANY, None))
    assert refusal.value.code == ErrorCode.INVALID_REQUEST
