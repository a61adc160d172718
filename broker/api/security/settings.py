"""The settings of access control and of delegation tokens."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import ConfigError
from storage.process.setting_fields import NO_PREREQUISITE, setting

STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
"""Kafka's name for its authorizer. Ottla's has the same rules, and the same name turns it on."""


@dataclass(frozen=True, slots=True)
class AccessSettings:
    """The settings of the authorizer. The ACL entries are part of the cluster's metadata."""

    authorizer: str = setting(
        "authorizer.class.name",
        "",
        "Let clients do only what access control entries allow. Without a value every client may "
        "do everything.",
        choices=("", STANDARD_AUTHORIZER),
        needs=NO_PREREQUISITE,
    )
    super_users: str = setting(
        "super.users",
        "",
        "The principals that may do everything, separated by semicolons: "
        "User:admin;User:CN=ops;Group:platform.",
    )
    allow_if_no_acl: bool = setting(
        "allow.everyone.if.no.acl.found",
        False,
        "Whether every client may use a resource that no access control entry names.",
    )

    @property
    def has_authorizer(self) -> bool:
        return bool(self.authorizer)

    def super_principals(self) -> frozenset[str]:
        """Return the principals of super.users. Raises ConfigError if a principal has no type."""
        principals = frozenset(
            entry.strip() for entry in self.super_users.split(";") if entry.strip()
        )
        for principal in principals:
            if not all(principal.partition(":")):
                raise ConfigError(
                    f"super.users: '{principal}' is no principal; write it as User:name, and "
                    "separate principals by semicolons"
                )
        return principals

    def warnings(self) -> list[str]:
        """Return a warning for each principal of super.users that probably matches no client."""
        return [
            f"super.users: '{principal}' probably matches nobody; write User:name or Group:name "
            "with a capital letter and without a wildcard, and separate principals by semicolons"
            for principal in sorted(self.super_principals())
            if not re.fullmatch(r"(User|Group):\S.*", principal)
            or re.search(r"\*$|[,\s](User|Group):", principal)
        ]


SECRET_KEY_CHARACTERS_MIN: Final = 16
"""The recommended minimum length of the secret key. A shorter key causes a warning."""


@dataclass(frozen=True, slots=True)
class DelegationTokenSettings:
    """Delegation tokens, by which clients authenticate for a limited time (KIP-48)."""

    secret_key: str | None = setting(
        "delegation.token.secret.key",
        None,
        "The key from which the passwords of delegation tokens are derived. Without it, there are "
        "no delegation tokens. All brokers need the same key.",
        secret=True,
    )

    def warnings(self) -> list[str]:
        """Return warnings about dangerous settings."""
        if self.secret_key and len(self.secret_key) < SECRET_KEY_CHARACTERS_MIN:
            return [
                f"delegation.token.secret.key has fewer than {SECRET_KEY_CHARACTERS_MIN} "
                "characters: a client with a delegation token could guess it, and derive the "
                "passwords of others; use a random key, as from 'openssl rand -base64 32'"
            ]
        return []
