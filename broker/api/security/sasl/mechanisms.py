"""Creates the SASL mechanisms that listeners offer.

A mechanism is represented by a factory of `Exchange` objects, each of which runs one
authentication.
"""

from __future__ import annotations

from functools import partial

from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import ExchangeFactory
from broker.api.security.sasl.issuers import load_issuer_settings
from broker.api.security.sasl.settings import OAuthSettings, SaslSettings
from broker.api.security.sasl.super_users import OwnSuperUsers
from broker.api.security.sasl.token_keys import TokenKeys
from ottla.core.security.scram import ScramMechanism
lazy from broker.api.security.sasl.oauthbearer import BearerTokenValidator, OAuthBearerExchange
lazy from broker.api.security.sasl.plain import PlainExchange
lazy from broker.api.security.sasl.scram import ScramExchange


class SaslMechanismFactory:
    """Creates the exchanges of each mechanism.

    The libraries of a mechanism are loaded only if a listener offers it. They are imported when the
    node starts, because an import at the first login would block the event loop for a tenth of a
    second.

    The listeners of a node share the credentials, the password queue and identical key sets.
    """

    def __init__(
        self, credentials: CredentialLookup, own_super_users: OwnSuperUsers | None = None
    ) -> None:
        self._own_super_users = own_super_users
        self._credentials = credentials
        self._key_deriver = KeyDeriver()
        self._keys: dict[OAuthSettings, TokenKeys] = {}

    @property
    def token_keys(self) -> list[TokenKeys]:
        """The keys of OAuth tokens, which have to be refreshed."""
        return list(self._keys.values())

    def offered(self, settings: SaslSettings) -> dict[str, ExchangeFactory]:
        """Return the mechanisms of a listener with these settings, by name, in their order."""
        return {name: self._mechanism(name, settings.oauth) for name in settings.mechanisms}

    def _mechanism(self, name: str, oauth: OAuthSettings) -> ExchangeFactory:
        match name:
            case "PLAIN":
                return partial(PlainExchange, self._credentials, self._key_deriver)
            case "OAUTHBEARER":
                issuers = [
                    BearerTokenValidator(
                        issuer, self._token_keys_for(issuer), self._own_super_users
                    )
                    for issuer in load_issuer_settings(oauth)
                ]
                return partial(OAuthBearerExchange, *issuers)
        mechanism = ScramMechanism[name.replace("-", "_")]
        return partial(ScramExchange, mechanism, self._credentials)

    def _token_keys_for(self, oauth: OAuthSettings) -> TokenKeys | None:
        if not oauth.keys_source:
            return None
        if oauth not in self._keys:
            self._keys[oauth] = TokenKeys(oauth)
        return self._keys[oauth]
