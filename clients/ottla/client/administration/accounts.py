"""Administers groups of users, and cuts users off.

A *cut-off* ends a user's connections and rejects the user's logins until it is lifted. An *account*
is a user's groups and cut-off state. Kafka has no requests for these features, so this module sends
the calls of `ottla.protocol.calls.user`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.security.accounts import (
    Account,
    CutOffEffect,
)
from ottla.protocol.calls import table
from ottla.protocol.calls.call import Call
from ottla.protocol.calls.user import (
    UserChange,
    UserName,
    UserSelection,
    UserStatus,
)

UNSUPPORTED_MESSAGE = (
    "groups of users, cut-offs and changing one's own password need Ottla 0.3 or later"
)
_NO_CALL_ERRORS = (
    ErrorCode.UNSUPPORTED_VERSION,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
)
"""The errors for a level that is too low, and of brokers that mistake a call for a setting."""


def describe_accounts(cluster: Cluster, names: Sequence[str] | None) -> list[Account]:
    """Return the accounts by name. The list is empty unless the cluster is Ottla 0.3 or later."""
    if names is not None and not names:
        return []
    selection = UserSelection(tuple(dict.fromkeys(names or ())))
    statuses = cluster.retry(
        "describing users", lambda: _fetch_statuses(cluster.control(), selection)
    )
    return sorted((status.account() for status in statuses), key=lambda account: account.name)


def _fetch_statuses(connection: Connection, selection: UserSelection) -> tuple[UserStatus, ...]:
    """Ask one broker about the selected users. The result is empty if the broker lacks the call."""
    try:
        return send_call(connection, table.USER_DESCRIBE, selection, subject="users")
    except UnsupportedApiError:
        return ()


def alter_groups(
    cluster: Cluster, name: str, add: Iterable[str], remove: Iterable[str]
) -> list[int]:
    """Change a user's groups. Return the brokers that have not confirmed the change."""
    if isinstance(add, str) or isinstance(remove, str):
        raise ConfigError("give the groups as a list of names, not as one string")
    join = tuple(group.removeprefix("Group:") for group in add)
    leave = tuple(group.removeprefix("Group:") for group in remove)
    if not join and not leave:
        return []
    return send_change(cluster, name, table.USER_ALTER, UserChange(name, join, leave))


def set_cut_off(cluster: Cluster, name: str, *, is_cut_off: bool) -> list[int]:
    """Cut off or readmit a user. Return the brokers that have not confirmed the change."""
    return send_change(cluster, name, table.USER_ALTER, UserChange(name, cut_off=is_cut_off))


def describe_cut_off(cluster: Cluster, name: str) -> CutOffEffect | None:
    """Return how many connections and console sessions a user's cut-off ended on all brokers.

    Returns None if a broker does not have these numbers or does not respond.
    """
    effects = []
    try:
        for broker in cluster.metadata([]).brokers:
            statuses = _fetch_statuses(cluster.connection(broker.node_id), UserSelection((name,)))
            if not statuses or (effect := statuses[0].effect) is None:
                return None
            effects.append(effect)
    except OttlaError:
        return None
    return CutOffEffect(
        sum(effect.connections for effect in effects),
        # Every broker has a copy of each console session, so a sum would count a session several
        # times.
        max((effect.sessions for effect in effects), default=0),
        tuple(sorted({user for effect in effects for user in effect.similar_users})),
    )


def ask_if_supported[ResultT](
    cluster: Cluster, call: Call[UserName, ResultT], name: str
) -> ResultT | None:
    """Send a question about a user. Returns None if the cluster lacks the call, or refuses it."""

    def attempt() -> ResultT | None:
        connection = cluster.control()
        try:
            # Other brokers than Ottla's would mistake the question for a change of settings.
            if not _fetch_statuses(connection, UserSelection((name,))):
                return None
            return send_call(connection, call, UserName(name))
        except UnsupportedApiError:
            return None
        except ProtocolError as error:
            if error.code not in _NO_CALL_ERRORS:
                raise
            return None

    return cluster.retry("describing a user", attempt)


def send_change[ArgumentsT](
    cluster: Cluster, name: str, call: Call[ArgumentsT, tuple[int, ...]], change: ArgumentsT
) -> list[int]:
    """Send a change with retries, and return the brokers that have not confirmed it."""

    def attempt() -> list[int]:
        connection, subject = cluster.control(), f"user '{name}'"
        return [
            *send_call(connection, call, change, if_unknown=UNSUPPORTED_MESSAGE, subject=subject)
        ]

    return cluster.retry("changing a user", attempt)
