"""Requests of every API and version: what a client may not use is refused, and nothing else is."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Any

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.handlers.spec import HandlerSpec
from broker.api.security.access import Operation, ResourceType
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.permissions import access_checks, is_fully_authorized, split_by_permission
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import AclAdded
from ottla.core.security.acls import WILDCARD, Acl, AclPermission, PatternType
from ottla.protocol.api import api_spec
from ottla.protocol.entities import EntityType, entities
from ottla.protocol.generation.schema import MessageSchema, Structure
from tests.property.protocol_trees import SCHEMAS, build, project

TYPES = {
    EntityType.TOPIC_NAME: ResourceType.TOPIC,
    EntityType.TOPIC_ID: ResourceType.TOPIC,
    EntityType.GROUP_ID: ResourceType.GROUP,
    EntityType.TRANSACTIONAL_ID: ResourceType.TRANSACTIONAL_ID,
}


def full(schema: MessageSchema, structure: Structure, numbers: Iterator[int]) -> dict[str, Any]:
    """A message with a value in every field, and two in every list. No text occurs twice."""

    def value(kind: str) -> Any:
        if kind in schema.structures:
            return full(schema, schema.structures[kind], numbers)
        match kind:
            case "string":
                return f"name-{next(numbers)}"
            case "uuid":
                return next(numbers).to_bytes(16, "big")
            case "bytes" | "records":
                return b""
            case "bool":
                return False
        return 0

    return {
        line.attribute: [value(line.type), value(line.type)] if line.array else value(line.type)
        for line in structure.fields
    }


def all_but(name: str) -> AclAuthorizer:
    """Allows everything but what is done to the resources with this name."""
    cache = MetadataCache()
    acls = [
        Acl(resource, PatternType.LITERAL, named, "User:*", "*", Operation.ALL, permission)
        for resource in ResourceType
        for named, permission in ((WILDCARD, AclPermission.ALLOW), (name, AclPermission.DENY))
    ]
    cache.apply(map(AclAdded, acls), 1, 1)
    return AclAuthorizer(cache)


@pytest.mark.parametrize("spec", load_all_handlers(), ids=lambda spec: spec.api_key.name)
def test_what_a_client_may_not_use_is_refused(spec: HandlerSpec) -> None:
    schema = SCHEMAS[api_spec(spec.api_key).request_type.__name__]
    asked = {
        one.resource
        for one in spec.access
        if not one.checked_by_handler and not one.or_cluster_operation
    }
    for version in range(spec.min_version, spec.max_version + 1):
        tree = project(schema, schema.root, full(schema, schema.root, count(1)), version)
        request = build(schema, schema.root, tree)
        names = {
            value.hex() if isinstance(value, bytes) else str(value)
            for entity_type, values in entities(request, version).items()
            if TYPES.get(entity_type) in asked
            for value in values
        }

        asks = tuple(access_checks(spec.access, type(request), version))
        for denied in (*names, "another name"):
            authorizer, session = all_but(denied), Session("c", "L")
            left, refused = split_by_permission(
                authorizer, session, spec.access, request, version, bytes.hex
            )
            assert (left == request) == (denied not in names), (version, denied)
            assert bool(refused) == (denied in names), (version, denied)
            for _ in range(2):  # the second time, the authorizer remembers
                may_all = is_fully_authorized(authorizer, session, asks, request, bytes.hex)
                assert may_all == (denied not in names), (version, denied)
