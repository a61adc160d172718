"""Describes and changes the quotas of users, clients and IP addresses (KIP-546, KIP-612)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.errors import check_code
from ottla.core.security.quota_types import CLIENT_ID as CLIENT_ID
from ottla.core.security.quota_types import IP as IP
from ottla.core.security.quota_types import USER as USER
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import alter_client_quotas_request as altered
from ottla.protocol.messages.alter_client_quotas_response import AlterClientQuotasResponse
from ottla.protocol.messages.describe_client_quotas_request import (
    ComponentData,
    DescribeClientQuotasRequest,
)
from ottla.protocol.messages.describe_client_quotas_response import DescribeClientQuotasResponse

_ENTITY_TYPE_LABELS: Final = {CLIENT_ID: "client", IP: "address"}
_MATCH_EXACT: Final = 0
_MATCH_DEFAULT: Final = 1


@dataclass(frozen=True, slots=True)
class QuotaEntity:
    """The entity to which a quota applies, as a name for each type (user, client id or IP address).

    The name None is the default entity: every entity of that type without a quota of its own.
    """

    names: Mapping[str, str | None]

    def __str__(self) -> str:
        parts: list[str] = []
        for kind, name in self.names.items():
            noun = _ENTITY_TYPE_LABELS.get(kind, kind)
            parts.append(f"any {noun}" if name is None else f"{noun} '{name}'")
        return ", ".join(parts)


def describe_quotas(
    cluster: Cluster, of: QuotaEntity
) -> list[tuple[QuotaEntity, dict[str, float]]]:
    """Return the quotas that are set for the names in `of`, including combined quotas such as that
    of a user with a client id.

    If `of` has no names, all quotas are returned.
    """
    request = DescribeClientQuotasRequest(
        [
            ComponentData(kind, _MATCH_DEFAULT if name is None else _MATCH_EXACT, name)
            for kind, name in of.names.items()
        ]
    )

    def attempt() -> list[tuple[QuotaEntity, dict[str, float]]]:
        response = cluster.ask(ApiKey.DESCRIBE_CLIENT_QUOTAS, request, DescribeClientQuotasResponse)
        check_code(response.error_code, "the quotas", response.error_message)
        quotas = [
            (
                QuotaEntity({part.entity_type: part.entity_name for part in entry.entity}),
                {value.key: value.value for value in entry.values},
            )
            for entry in response.entries or ()
        ]
        return sorted(quotas, key=lambda quota: str(quota[0]))

    return cluster.retry("describing the quotas", attempt)


def alter_quotas(
    cluster: Cluster,
    entity: QuotaEntity,
    changes: Mapping[str, float | None],
    *,
    validate_only: bool = False,
) -> None:
    """Set the quotas that have a value, and remove those that are None.

    Raises ProtocolError INVALID_REQUEST.
    """
    request = altered.AlterClientQuotasRequest(
        [
            altered.EntryData(
                [altered.EntityData(kind, name) for kind, name in entity.names.items()],
                [
                    altered.OpData(key, 0.0 if value is None else value, value is None)
                    for key, value in changes.items()
                ],
            )
        ],
        validate_only=validate_only,
    )

    def attempt() -> None:
        response = cluster.ask(ApiKey.ALTER_CLIENT_QUOTAS, request, AlterClientQuotasResponse)
        for entry in response.entries:
            check_code(entry.error_code, str(entity), entry.error_message)

    cluster.retry(f"changing the quotas of {entity}", attempt)
