"""Sets and changes passwords so that the connections of the old password end.

The requests are Ottla's own calls (`ottla.protocol.calls.user`). Apache Kafka, and a cluster
below `Level.PASSWORD_IDS`, receive Kafka's request instead, which leaves the connections open.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta

from ottla.client.administration import accounts, users
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ConfigError
from ottla.core.security.accounts import keep_old_fault
from ottla.core.security.scram import ITERATIONS, ScramMechanism, new_salt, salted_password
from ottla.protocol.calls import table
from ottla.protocol.calls.user import (
    NewPassword,
    PasswordAssignment,
    PasswordChange,
    PasswordStatus,
)


@dataclass(frozen=True, slots=True)
class PasswordResult:
    """What a new password means for the old one."""

    ends_connections: bool
    """Whether the connections of the old password end. In Apache Kafka they stay open."""
    old_works_for: timedelta = timedelta()
    """How much longer the old password and its connections work."""


def set_password(
    cluster: Cluster,
    name: str,
    password: str,
    mechanisms: Sequence[ScramMechanism],
    iterations: int,
    keep_old: timedelta | None,
) -> PasswordResult:
    """Add a user, or replace the user's password. The cluster receives only salted hashes."""
    keep_old_ms = _checked_keep_old_ms(password, keep_old)
    if not mechanisms:
        raise ConfigError("a password needs at least one mechanism")
    if keep_old_ms and ({*mechanisms}, iterations) != ({*ScramMechanism}, ITERATIONS):
        raise ConfigError("the mechanisms and iterations cannot change while an old password stays")
    stored = accounts.ask_if_supported(cluster, table.USER_DESCRIBE_PASSWORD, name)
    if keep_old_ms:
        new = _hash_like_old_password(name, password, stored)
    elif stored is None:
        users.set_password(cluster, name, password, mechanisms, iterations)
        return PasswordResult(ends_connections=False)
    else:
        new = _hash_replacement(password, dict.fromkeys(mechanisms, iterations), stored)
    assignment = PasswordAssignment(name, new, keep_old_ms)
    accounts.send_change(cluster, name, table.USER_SET_PASSWORD, assignment)
    return _result(cluster, name, keep_old_ms)


def change_password(
    cluster: Cluster, name: str, current: str, password: str, keep_old: timedelta | None
) -> PasswordResult:
    """Change the caller's own password, keeping its SCRAM mechanisms and iteration counts."""
    keep_old_ms = _checked_keep_old_ms(password, keep_old)
    # Check the broker's support before sending the current password. A broker without this call
    # would mistake the password for the value of a setting.
    if not (found := accounts.describe_accounts(cluster, [name])):
        raise UnsupportedApiError(accounts.UNSUPPORTED_MESSAGE)
    stored = accounts.ask_if_supported(cluster, table.USER_DESCRIBE_PASSWORD, name)
    if keep_old_ms:
        call, new = table.USER_ROTATE_PASSWORD, _hash_like_old_password(name, password, stored)
    else:
        call = table.USER_CHANGE_PASSWORD
        new = _hash_replacement(password, found[0].iterations, stored or ())
    accounts.send_change(cluster, name, call, PasswordChange(name, current, new, keep_old_ms))
    return PasswordResult(False) if stored is None else _result(cluster, name, keep_old_ms)


def _checked_keep_old_ms(password: str, keep_old: timedelta | None) -> int:
    if not password:
        raise ConfigError("the password is empty")
    keep_old_ms = 0 if keep_old is None else keep_old // timedelta(milliseconds=1)
    if fault := keep_old_fault(keep_old_ms):
        raise ConfigError(fault)
    return keep_old_ms


def _result(cluster: Cluster, name: str, keep_old_ms: int) -> PasswordResult:
    """Ask for the old password's time, because a repeated change does not extend it."""
    if not keep_old_ms:
        return PasswordResult(ends_connections=True)
    return PasswordResult(True, old_password_time(cluster, name))


def old_password_time(cluster: Cluster, name: str) -> timedelta:
    """Return how much longer a kept password works. The time is zero if none is kept."""
    stored = accounts.ask_if_supported(cluster, table.USER_DESCRIBE_PASSWORD, name) or ()
    return timedelta(milliseconds=min((status.old_remaining_ms for status in stored), default=0))


def _hash_replacement(
    password: str, iterations: Mapping[ScramMechanism, int], stored: Sequence[PasswordStatus]
) -> tuple[NewPassword, ...]:
    """Hash a password that ends the old one.

    While an old password is kept, the salts stay. Setting the current password again then gives the
    same credential, so it ends only the old password's logins.
    """
    salts = {old.mechanism: bytes.fromhex(old.salt) for old in stored if old.old_remaining_ms}
    return tuple(
        _hash(password, key, salts.get(key) or new_salt(), count)
        for key, count in iterations.items()
    )


def _hash_like_old_password(
    name: str, password: str, stored: Sequence[PasswordStatus] | None
) -> tuple[NewPassword, ...]:
    if stored is None:
        raise UnsupportedApiError(
            "keeping an old password needs the right Describe on the cluster, and Ottla 0.9 or "
            "later after 'ottla upgrade finalize'; nothing was changed"
        )
    if not stored:
        raise ConfigError(f"user '{name}' has no password to keep; nothing was changed")
    return tuple(
        _hash(password, ScramMechanism(old.mechanism), bytes.fromhex(old.salt), old.iterations)
        for old in stored
    )


def _hash(password: str, mechanism: ScramMechanism, salt: bytes, iterations: int) -> NewPassword:
    salted = salted_password(mechanism, password, salt, iterations)
    return NewPassword(mechanism.sasl_name, f"{salt.hex()},{salted.hex()}", iterations)
