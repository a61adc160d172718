"""Each API, in each version, refuses the topics, groups and transactional ids that it names.

A field without its mark in the schema table would be a hole: dispatch would let it pass.
"""

from __future__ import annotations

import dataclasses
import typing
from typing import Any

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.security.access import CLUSTER_NAME, RequiredAccess, ResourceType
from broker.api.security.permissions import AUTHORIZATION_ERROR_CODES
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.entity_table import PATHS
from tests.support.broker.authorizer import Refusing
from tests.support.broker.dispatched import ask
from tests.support.broker.error_codes import error_codes
from tests.support.broker.fake_broker import FakeBroker

NAME = "refused"
KINDS = {
    ResourceType.TOPIC: {"topicName": NAME, "topicId": NAME.encode().ljust(16, b".")},
    ResourceType.GROUP: {"groupId": NAME},
    ResourceType.TRANSACTIONAL_ID: {"transactionalId": NAME},
}
NOT_FROM_THE_BEGINNING = (ApiKey.PRODUCE, ResourceType.TRANSACTIONAL_ID)
CASES = [
    pytest.param(spec, one, id=f"{spec.api_key.name}-{one.resource.name}")
    for spec in load_all_handlers()
    for one in spec.access
    if one.resource in KINDS and not one.checked_by_handler
]


def put(message: Any, path: tuple[str, ...], value: object) -> Any:
    """Set `value` at `path` of `message`, with one partition beside it."""
    hints = typing.get_type_hints(type(message))
    name, *rest = path
    if rest:
        value = put(_item_type(hints[name])(), tuple(rest), value)
    is_list = typing.get_origin(_present(hints[name])) is list
    setattr(message, name, [value] if is_list else value)
    for field in dataclasses.fields(message):
        if not rest and field.name.startswith("partition") and getattr(message, field.name) == []:
            element = _item_type(hints[field.name])
            setattr(message, field.name, [0 if element is int else element()])
    return message


def _present(hint: Any) -> Any:
    """A type without its None."""
    given = [one for one in typing.get_args(hint) if one is not type(None)]
    return given[0] if type(None) in typing.get_args(hint) else hint


def _item_type(hint: Any) -> Any:
    present = _present(hint)
    return typing.get_args(present)[0] if typing.get_origin(present) is list else present


@pytest.mark.parametrize(("spec", "access"), CASES)
def test_a_refused_name_is_reported_with_its_code(
    fake_broker: FakeBroker, spec: Any, access: RequiredAccess
) -> None:
    fake_broker.add_topic(NAME)
    fake_broker.services.authorizer = Refusing(NAME, CLUSTER_NAME)
    request_type = api_spec(spec.api_key).request_type
    kinds = KINDS[access.resource]
    code = AUTHORIZATION_ERROR_CODES[access.resource]
    for version in range(spec.min_version, spec.max_version + 1):
        paths = [row for row in PATHS[request_type.__name__] if row[2] <= version <= row[3]]
        named = [(kinds[kind], path) for kind, path, _, _ in paths if kind in kinds]
        # The first versions of Produce have no transactional id.
        assert named or (spec.api_key, access.resource) == NOT_FROM_THE_BEGINNING, version
        for value, path in named:
            request = request_type()
            if spec.api_key == ApiKey.PRODUCE:
                request.acks = 1  # without a response there is nothing to see
            for kind, other, _, _ in paths:
                if kind in ("topicName", "topicId") and kind not in kinds:
                    put(request, other, KINDS[ResourceType.TOPIC][kind])
            request = put(request, path, value)
            assert code in error_codes(ask(fake_broker.services, spec.api_key, version, request)), (
                version
            )
