"""Asks one broker for its cluster id, or for the brokers that it lists.

The start of a local cluster polls these functions until the cluster is ready. The module has few
imports, so that it does not slow down the start.
"""

from __future__ import annotations

from dataclasses import replace

from ottla.client.admin import Admin
from ottla.client.errors import LoginRefusedError
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from ottla.core.errors import OttlaError


def brokers_seen(
    address: str,
    timeout_seconds: float = 1.0,
    security: Security | None = None,
    client_id: str = "ottla",
) -> set[int]:
    """Return the brokers that `address` reports to clients, or none if it does not respond."""
    try:
        return brokers_seen_after_login(address, timeout_seconds, security, client_id)
    except LoginRefusedError:
        return set()


def brokers_seen_after_login(
    address: str,
    timeout_seconds: float = 1.0,
    security: Security | None = None,
    client_id: str = "ottla",
) -> set[int]:
    """Return what `brokers_seen` does, but raise LoginRefusedError for a refused password."""
    try:
        options = ClientOptions.make(timeout_seconds, security=security)
        with Admin(address, options=replace(options, client_id=client_id)) as admin:
            return {broker.broker_id for broker in admin.describe_cluster().brokers}
    except LoginRefusedError:
        raise
    except OttlaError:
        return set()


def cluster_at(
    address: str, timeout_seconds: float = 1.0, security: Security | None = None
) -> str | None:
    """Return the id of the cluster that responds at `address`, or None if none responds."""
    try:
        with Admin(address, timeout_seconds=timeout_seconds, security=security) as admin:
            return admin.describe_cluster().cluster_id
    except OttlaError:
        return None
