"""The arguments and results of the calls for groups of users, cut-offs, passwords and removals.

A *cut-off* ends a user's connections and sessions, and rejects the user's logins until it is
lifted.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from ottla.core.security.accounts import Account, CutOffEffect
from ottla.core.security.scram import ScramMechanism


@dataclass(frozen=True, slots=True)
class UserSelection:
    names: tuple[str, ...] = ()
    """The users to describe. An empty tuple selects all users that have groups or a cut-off."""


@dataclass(frozen=True, slots=True)
class StoredPassword:
    mechanism: int
    """The number of a `ScramMechanism`."""
    iterations: int


@dataclass(frozen=True, slots=True)
class UserStatus:
    """An `Account`, and the effect of its cut-off on the broker that responds."""

    name: str
    groups: tuple[str, ...] = ()
    is_cut_off: bool = False
    cut_off_timestamp_ms: int | None = None
    passwords: tuple[StoredPassword, ...] = ()
    effect: CutOffEffect | None = None

    @classmethod
    def of(cls, account: Account, effect: CutOffEffect | None) -> UserStatus:
        return cls(
            account.name,
            account.groups,
            account.is_cut_off,
            account.cut_off_timestamp_ms,
            tuple(StoredPassword(int(key), count) for key, count in account.iterations.items()),
            effect if account.is_cut_off else None,
        )

    def account(self) -> Account:
        counts = {ScramMechanism(stored.mechanism): stored.iterations for stored in self.passwords}
        return Account(self.name, self.groups, self.is_cut_off, self.cut_off_timestamp_ms, counts)


@dataclass(frozen=True, slots=True)
class UserChange:
    """Changes a user's groups or cut-off.

    The call's result lists the brokers that have not confirmed the change.
    """

    name: str = ""
    join: tuple[str, ...] = ()
    leave: tuple[str, ...] = ()
    cut_off: bool | None = None
    """Whether to cut the user off. False lifts a cut-off, and None changes nothing."""


@dataclass(frozen=True, slots=True)
class NewPassword:
    mechanism: str
    """The mechanism's name in SASL."""
    salted: str = field(repr=False)
    """The salted password as ``SALT,SALTED_PASSWORD``, both in hexadecimal."""
    iterations: int = 0
    """Only `PasswordAssignment` uses this field."""


@dataclass(frozen=True, slots=True)
class PasswordChange:
    """Changes a user's password. The call's result is empty."""

    name: str = ""
    current: str = field(default="", repr=False)
    new: tuple[NewPassword, ...] = ()
    """The new password, once for each mechanism that the user has."""
    keep_old_ms: int = 0
    """How long the old password keeps working. The new one must then have the old one's salts."""


@dataclass(frozen=True, slots=True)
class PasswordAssignment:
    """Adds a user or replaces the user's password, and ends the logins with the old password.

    The call's result is empty.
    """

    name: str = ""
    new: tuple[NewPassword, ...] = ()
    """The password, once for each mechanism. Other mechanisms are removed."""
    keep_old_ms: int = 0
    """As in `PasswordChange`."""


@dataclass(frozen=True, slots=True)
class UserName:
    name: str = ""


@dataclass(frozen=True, slots=True)
class PasswordStatus:
    """How the password of one mechanism is hashed. SCRAM sends this to every client that asks."""

    mechanism: int
    iterations: int
    salt: str
    """In hexadecimal."""
    old_remaining_ms: int = 0
    """How much longer the old password works."""


@dataclass(frozen=True, slots=True)
class UserAccess:
    """What the removal of a user has to consider, besides entries and groups."""

    own_tokens: tuple[str, ...] = ()
    """The ids of the delegation tokens that the user owns."""
    known_tokens: tuple[str, ...] = ()
    """The ids of other owners' tokens that the user requested or may renew, and so could read."""
    allow_if_no_acl: bool = False
    """Whether a resource without entries is open to everyone."""
    is_super_user: bool = False
    """Whether super.users contains the user's name."""
