"""Keeps the users of an identity provider from becoming the cluster's own super users."""

from __future__ import annotations

from dataclasses import dataclass

from broker.api.security.sasl.claims import sanitize_for_log, token_error
from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.control.metadata_cache import MetadataCache
from ottla.core.security.scram import ScramMechanism


@dataclass(frozen=True, slots=True)
class OwnSuperUsers:
    """The super users that have a password in the cluster, such as its first user.

    Without a name prefix, the provider's `admin` is the cluster's `User:admin`. Anyone who can
    choose a name at the provider would then control the cluster. A super user without a password
    is meant to be the provider's, as in Kafka.
    """

    cache: MetadataCache
    super_principals: frozenset[str]

    def refuse_token_for(self, principal: str) -> None:
        """Raise AuthenticationFailed if `principal` is one of these users.

        Raises AuthenticationUnavailable if the node has no metadata yet.
        """
        if not self.super_principals:
            return
        if self.cache.offset <= 0:
            raise AuthenticationUnavailable("this node has not received the users yet")
        state, user = self.cache.state, principal.removeprefix("User:")
        groups = (f"Group:{group}" for group in state.groups_of(principal))
        if self.super_principals.isdisjoint({principal, *groups}):
            return
        if any((user, mechanism) in state.scram_credentials for mechanism in ScramMechanism):
            raise token_error(
                f"the token names {sanitize_for_log(user)}, a super user with a password in this "
                "cluster; set ottla.oauthbearer.name.prefix, or log in with the password"
            )
