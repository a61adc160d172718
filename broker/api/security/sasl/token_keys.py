"""Caches and refreshes the public keys that sign OAuth tokens, from a file or a URL."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.api.security.sasl.settings import OAuthSettings, is_file
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock, SystemClock
lazy from broker.api.security.sasl.key_sets import KeysById, TokenKey, read_keys

logger = logging.getLogger(__name__)

REFRESH_INTERVAL_MS_MIN: Final = 10_000
FILE_REFRESH_MS: Final = 10_000
"""How often a key set in a file is read again. Reading a file costs almost nothing."""


class TokenKeys:
    """The current key set of one source.

    The set is read at the start, and then every `refresh_ms`. A token that no known key has signed
    causes an extra read, at most once per `REFRESH_INTERVAL_MS_MIN`. Reading runs on a thread
    (key_sets.py). If it fails, the previous keys stay in use, and the next attempts follow with
    growing pauses.

    `run` has to run for as long as the keys are used.
    """

    def __init__(
        self,
        settings: OAuthSettings,
        clock: Clock | None = None,
        read: Callable[[str], KeysById] | None = None,
    ) -> None:
        self._source = settings.keys_source or ""
        self._refresh_ms = settings.refresh_ms
        if is_file(self._source):
            self._refresh_ms = min(self._refresh_ms, FILE_REFRESH_MS)
        self._backoff = Backoff(settings.retry_ms_min, settings.retry_ms_max)
        self._clock = clock or SystemClock()
        self._read = read or partial(_read_keys, authority=settings.jwks_ca_file)
        self._issuer = settings.issuer
        self._keys: KeysById | None = None
        self._attempted_ms: int | None = None
        self._refresh_lock = asyncio.Lock()

    async def find(self, key_id: str | None, *, anew: bool = False) -> tuple[TokenKey, ...]:
        """Return the keys with this id, or all keys if `key_id` is None.

        Raises AuthenticationUnavailable if no key set has been read yet. Pass `anew` if the known
        keys did not fit, because a provider may replace a key and keep its id.
        """
        keys = self._keys
        if anew or keys is None or key_id not in keys:
            asked_ms = self._clock.now_ms()
            async with self._refresh_lock:
                # A caller that waited for the lock uses the keys that the previous caller read.
                if (
                    self._attempted_ms is None
                    or asked_ms - self._attempted_ms >= REFRESH_INTERVAL_MS_MIN
                ):
                    await self._refresh()
            keys = self._keys
        if keys is None:
            raise AuthenticationUnavailable("the keys that sign tokens could not be read yet")
        return keys.get(key_id, ())

    def reasons(self) -> Iterator[str]:
        """Yield a reason why the broker is not ready, if no key set has been read yet.

        Anyone may read this text, so it omits the error, which is only logged.
        """
        if self._keys is None:
            yield (
                f"the keys that sign the tokens of {self._issuer} have not been read yet; the log "
                "of the node has the cause"
            )

    async def run(self) -> None:
        """Refresh the keys until cancelled."""
        while True:
            async with self._refresh_lock:
                is_read = await self._refresh()
            if is_read:
                self._backoff.reset()
            await asyncio.sleep(
                (self._refresh_ms if is_read else self._backoff.next_delay_ms()) / 1000
            )

    async def _refresh(self) -> bool:
        """Read the set. Return whether it could be read."""
        try:
            self._keys = await asyncio.to_thread(self._read, self._source)
        except (OSError, ValueError) as error:
            logger.warning("cannot read the keys of tokens from %s: %s", self._source, error)
            return False
        finally:
            self._attempted_ms = self._clock.now_ms()
        return True


def _read_keys(source: str, authority: str | None) -> KeysById:
    # The libraries for HTTP and tokens are loaded only here, on the thread that needs them first.
    return read_keys(source, authority)
