"""Which quota applies to a client, and which connections share it. Pure.

The first quota in this list that exists applies, as in Kafka's ClientQuotaManager. "Any" stands for
Kafka's default entity:

    quota for                     shared by all connections of
    1  user, client id            this user with this client id
    2  user, any client id        this user with this client id
    3  user                       this user
    4  any user, client id        this user with this client id
    5  any user, any client id    this user with this client id
    6  any user                   this user
    7  client id                  this client id
    8  any client id              this client id
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from controller.metadata.state import QuotaEntity
from ottla.core.security.quota_types import CLIENT_ID, USER

CACHED_LOOK_UPS_MAX: Final = 10_000
"""How many look-ups are cached. When the cache is full, it is emptied."""


class QuotaKind(StrEnum):
    """What a quota limits, by Kafka's names."""

    PRODUCE = "producer_byte_rate"
    FETCH = "consumer_byte_rate"
    REQUEST = "request_percentage"
    MUTATION = "controller_mutation_rate"


class QuotaClient(NamedTuple):
    """The sender of a request: the principal's name and the client id, which may be empty."""

    user: str
    client_id: str


@dataclass(frozen=True, slots=True)
class Quota:
    """A limit per second that all clients with the same `shared_by` share."""

    limit: float
    shared_by: tuple[str | None, str | None]
    """The (user, client id) of the clients that share the quota. None matches any value."""


class QuotaTable:
    """The quotas of all entities."""

    def __init__(self, quotas: Mapping[QuotaEntity, Mapping[str, float]]) -> None:
        self._quotas = quotas
        self.kinds = frozenset(
            kind for kind in QuotaKind if any(kind.value in values for values in quotas.values())
        )
        """The kinds for which at least one quota exists."""
        self._resolved: dict[tuple[QuotaKind, QuotaClient], Quota | None] = {}

    def find(self, kind: QuotaKind, client: QuotaClient) -> Quota | None:
        """Return the client's quota of this kind, or None if it has none."""
        key = kind, client
        try:
            return self._resolved[key]
        except KeyError:
            if len(self._resolved) >= CACHED_LOOK_UPS_MAX:
                self._resolved.clear()
            quota = self._resolved[key] = self._look_up(kind, client)
            return quota

    def _look_up(self, kind: QuotaKind, client: QuotaClient) -> Quota | None:
        user, client_id = client.user, client.client_id
        pair, by_user, by_client = (user, client_id), (user, None), (None, client_id)
        candidates: tuple[tuple[QuotaEntity, tuple[str | None, str | None]], ...] = (
            (((USER, user), (CLIENT_ID, client_id)), pair),
            (((USER, user), (CLIENT_ID, None)), pair),
            (((USER, user),), by_user),
            (((USER, None), (CLIENT_ID, client_id)), pair),
            (((USER, None), (CLIENT_ID, None)), pair),
            (((USER, None),), by_user),
            (((CLIENT_ID, client_id),), by_client),
            (((CLIENT_ID, None),), by_client),
        )
        for entity, shared_by in candidates:
            limit = self._quotas.get(entity, {}).get(kind.value)
            if limit is not None:
                return Quota(limit, shared_by)
        return None
