"""Decisions about quotas (KIP-13, KIP-124, KIP-546, KIP-599, KIP-612).

    user, client-id, or both; each by name, or the default for all without their own quota
        producer_byte_rate, consumer_byte_rate    bytes a second, whole numbers
        request_percentage                        of one broker's time
        controller_mutation_rate                  partitions created and deleted a second
    ip; by address, or the default for all without their own quota
        connection_creation_rate                  new connections a second, a whole number

Kafka also accepts host names for `ip`, which each broker then resolves for itself. Ottla accepts
only addresses, so that the quota means the same everywhere.

An *entity* is what a quota applies to. It is a tuple of (type, name) pairs, in which the name None
stands for the default.
"""

from __future__ import annotations

import ipaddress
import math
from collections.abc import Set
from typing import Final

from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import quota_entity_from_message
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, QuotaEntity, QuotasChanged, Record
from ottla.core.configs.config_spec import INT_MAX
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.core.security.quota_types import CLIENT_ID, IP, QUOTA_TYPES, USER

ENTITIES_MAX: Final = 10_000
"""Limit for entities with quotas. Every controller and every broker stores all of them."""
NAME_CHARACTERS_MAX: Final = 255
USER_NAME_CHARACTERS_MAX: Final = 2_000
"""The longest user name. The user of a certificate is its whole distinguished name, unless a rule
shortens it.
"""
CONNECTION_RATE_QUOTA_KEY: Final = "connection_creation_rate"
_INTEGER_QUOTAS: Final = frozenset(
    {"producer_byte_rate", "consumer_byte_rate", CONNECTION_RATE_QUOTA_KEY}
)
CLIENT_QUOTA_KEYS: Final = frozenset(
    {
        "producer_byte_rate",
        "consumer_byte_rate",
        "request_percentage",
        "controller_mutation_rate",
    }
)
"""The quotas of users and clients."""
IP_QUOTA_KEYS: Final = frozenset({CONNECTION_RATE_QUOTA_KEY})


def alter_quotas(state: ClusterState, command: pb.AlterQuotas) -> Decision:
    """Change quotas, with a result for each entity. A repeated command changes nothing.

    An entity can fail with INVALID_REQUEST or POLICY_VIOLATION.
    """
    result = pb.Result()
    records: list[Record] = []
    handled_entities: set[QuotaEntity] = set()
    entity_count = len(state.quotas)
    for wanted in command.entities:
        response = result.quotas.add()
        try:
            entity = _validated_entity(state, wanted)
            if entity in handled_entities:
                raise _invalid_request("the request names the entity more than once")
            handled_entities.add(entity)
            before = state.quotas.get(entity, {})
            quotas = IP_QUOTA_KEYS if entity[0][0] == IP else CLIENT_QUOTA_KEYS
            after = _apply_changes(dict(before), wanted, quotas)
            entity_count += bool(after) - bool(before)
            if entity_count > ENTITIES_MAX and not before:
                entity_count -= 1
                raise ProtocolError(
                    ErrorCode.POLICY_VIOLATION,
                    f"{ENTITIES_MAX} entities have quotas; remove some, or set defaults",
                )
        except ProtocolError as error:
            response.error_code = error.code
            response.message = error.message or ""
            continue
        if after != before and not command.validate_only:
            records.append(QuotasChanged(entity, after))
    return Decision(result, records)


def _validated_entity(state: ClusterState, wanted: pb.QuotaAlteration) -> QuotaEntity:
    """Return the entity, with its parts in the order of `QUOTA_TYPES`."""
    parts = quota_entity_from_message(wanted.entity)
    if not parts:
        raise _invalid_request("an entity has a user, a client id, or both; or an address")
    level = finalized_level(state)
    types = QUOTA_TYPES if level >= Level.ADDRESS_QUOTAS else (USER, CLIENT_ID)
    for kind, name in parts:
        if kind not in types:
            raise _invalid_request(
                f"there are no quotas of the type '{kind[:40]}'; there are: {', '.join(types)}"
            )
        longest = (
            USER_NAME_CHARACTERS_MAX
            if kind == USER and level >= Level.ADDRESS_QUOTAS
            else NAME_CHARACTERS_MAX
        )
        if name is not None and not 1 <= len(name) <= longest:
            raise _invalid_request(f"a {kind} has 1 to {longest} characters")
    if len({kind for kind, _ in parts}) != len(parts):
        raise _invalid_request("the entity names a type more than once")
    if IP in dict(parts):
        _check_address(parts)
    return tuple(sorted(parts, key=lambda part: QUOTA_TYPES.index(part[0])))


def _check_address(parts: QuotaEntity) -> None:
    if len(parts) > 1:
        raise _invalid_request(
            "Invalid quota entity combination: a quota of an address cannot name a user or a "
            "client id as well"
        )
    address = parts[0][1]
    try:
        if address is not None:
            ipaddress.ip_address(address)
    except ValueError:
        raise _invalid_request(
            f"{address} is not a valid IP address; name the address, not the host"
        ) from None


def _apply_changes(
    values: dict[str, float], wanted: pb.QuotaAlteration, quotas: Set[str]
) -> dict[str, float]:
    """Apply the requested changes to `values`, and return them.

    `quotas` contains the names that are valid for the entity. Raises INVALID_REQUEST.
    """
    for change in wanted.changes:
        if change.key not in quotas:
            valid_names = ", ".join(sorted(quotas))
            raise _invalid_request(
                f"there is no quota '{change.key[:40]}' here; there are: {valid_names}"
            )
        if not change.HasField("value"):
            values.pop(change.key, None)
            continue
        if not (math.isfinite(change.value) and change.value > 0):
            raise _invalid_request(f"{change.key} must be greater than 0")
        if change.key in _INTEGER_QUOTAS and not change.value.is_integer():
            raise _invalid_request(f"{change.key} must be a whole number")
        if change.key == CONNECTION_RATE_QUOTA_KEY and change.value > INT_MAX:
            raise _invalid_request(f"{change.key} must be at most {INT_MAX}")
        values[change.key] = change.value
    return values


def _invalid_request(why: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, why)
