"""Manages user groups, cut-offs and password changes through Kafka's config requests.

Kafka has none of these features. A *cut-off* ends and blocks all access of a user.

The requests use the resource type BROKER, with a resource name that no real broker can have:

    DescribeConfigs           ``/users/``       the keys are names of users, and none means all
    IncrementalAlterConfigs   ``/users/NAME``   the only resource of its request

    JOIN, LEAVE        one setting for each group
    CUT_OFF            ``true``, or ``false`` to lift it
    CURRENT_PASSWORD   with SCRAM-SHA-256 and SCRAM-SHA-512 as ``SALT,SALTED_PASSWORD`` in hex

The message of a successful change lists the brokers that have not confirmed it, as JSON.
The description of a user who is cut off includes the `CutOffEffect` on the broker that responds.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.security.scram import ScramMechanism

USERS: Final = "/users/"
JOIN: Final = "ottla.user.join"
"""The setting that adds a user to a user group. `LEAVE` removes the user from one."""
LEAVE: Final = "ottla.user.leave"
CUT_OFF: Final = "ottla.user.cut.off"
CURRENT_PASSWORD: Final = "ottla.user.current.password"
KEEP_OLD_DAYS_MAX: Final = 90
"""The longest time for which a replaced password keeps working."""


def keep_old_fault(keep_old_ms: int) -> str | None:
    """Return why an old password cannot be kept for this time, or None if it can."""
    if 0 <= keep_old_ms <= KEEP_OLD_DAYS_MAX * 86_400_000:
        return None
    return f"an old password can be kept for 0 to {KEEP_OLD_DAYS_MAX} days"


def user_name_fault(name: str) -> str | None:
    """Return why a new user must not have this name, or None if it may."""
    if name == "*":
        return "* cannot name a user, because User:* means everyone in access control entries"
    if name == "ANONYMOUS":
        return "ANONYMOUS cannot name a user, because it means every client that does not log in"
    if name.lower().startswith("group:"):
        return f"'{name}' names a group, not a user; add a user, and let it join the group"
    return None


@dataclass(frozen=True, slots=True)
class CutOffEffect:
    """The connections and sessions that were closed when a user's access was last cut off."""

    connections: int = 0
    sessions: int = 0
    """The number of ended sessions of the console."""
    similar_users: tuple[str, ...] = ()
    """Some other users who were logged in and whose names end with this user's name, ignoring case.
    """

    @classmethod
    def decode(cls, text: str) -> CutOffEffect | None:
        """Read the effect from an account's description. Returns None if the description contains
        no effect.
        """
        try:
            fields = json.loads(text).get("effect")
            if fields is None:
                return None
            return cls(fields["connections"], fields["sessions"], tuple(fields["similar_users"]))
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise DecodeError("the broker's description of a cut-off is invalid") from error


@dataclass(frozen=True, slots=True)
class Account:
    """What a cluster stores about a user, who may log in by password, token or certificate."""

    name: str
    """The user's name, without ``User:``."""
    groups: tuple[str, ...] = ()
    """The groups that administrators have assigned, sorted, without ``Group:``."""
    is_cut_off: bool = False
    cut_off_timestamp_ms: int | None = None
    """The time of the last cut-off, even if it is lifted."""
    iterations: Mapping[ScramMechanism, int] = field(default_factory=dict)
    """How often the password was hashed. Empty without a password."""

    def encode(self, effect: CutOffEffect | None = None) -> str:
        return json.dumps(
            {
                "groups": self.groups,
                "is_cut_off": self.is_cut_off,
                "cut_off_timestamp_ms": self.cut_off_timestamp_ms,
                "iterations": {int(key): count for key, count in self.iterations.items()},
                "effect": asdict(effect) if effect and self.is_cut_off else None,
            },
            ensure_ascii=False,
        )

    @classmethod
    def decode(cls, name: str, text: str) -> Account:
        try:
            fields = json.loads(text)
            return cls(
                name,
                tuple(fields["groups"]),
                fields["is_cut_off"],
                fields["cut_off_timestamp_ms"],
                {ScramMechanism(int(key)): count for key, count in fields["iterations"].items()},
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise DecodeError(f"the broker's description of user '{name}' is invalid") from error
