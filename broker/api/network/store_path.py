"""Java's key and trust stores as the files of a client listener."""

from __future__ import annotations

import ssl
from typing import Self

from broker.tls.files import ConvertibleTlsFilePath
from ottla.core.errors import ConfigError
lazy from ottla.client.settings import key_stores
lazy from ottla.client.settings.key_stores import Store


class KeyStorePath(ConvertibleTlsFilePath):
    """The path of a file that may be a store of JKS or PKCS #12, with the passwords that open it.

    Without a `key_password`, the file is a trust store.
    """

    _password: str
    _key_password: str | None

    def __new__(cls, path: str, password: str, key_password: str | None = None) -> Self:
        self = super().__new__(cls, path)
        self._password, self._key_password = password, key_password
        return self

    def read(self) -> Store | None:
        """Read the store, or return None if the file is not a store.

        Raises a ConfigError that names the file and its settings if the store cannot be used.
        """
        if not key_stores.is_store(self):
            return None
        is_trust_store = self._key_password is None
        name = "ssl.truststore.password" if is_trust_store else "ssl.keystore.password"
        try:
            store = key_stores.read_store(self, self._password, self._key_password)
        except ConfigError as error:
            names = name if is_trust_store else f"{name} and ssl.key.password"
            raise ConfigError(f"{error}; check the file, {names}") from None
        if not store.fits_password:
            raise ConfigError(f"{name} is not the password of {self}, or that file is damaged")
        if not is_trust_store and not store.key:
            raise ConfigError(f"{self} has no private key; name the key store, not the trust store")
        if not store.certificates:
            raise ConfigError(f"{self} has no certificate; add one with 'keytool -importcert'")
        return store

    def certificates(self) -> str | None:
        """Return the store's certificates, or None if the file is not a store."""
        store = self.read()
        return None if store is None else store.certificates

    def present(self, context: ssl.SSLContext) -> bool:
        """Load the store's key and certificates into `context`.

        Returns False if the file is not a store.
        """
        if (store := self.read()) is not None:
            key_stores.present(context, store, self)
        return store is not None
