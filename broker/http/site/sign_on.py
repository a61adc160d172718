"""Single sign-on for the console: the redirect to an OpenID provider, and the browser's return.

Brokers store nothing about a login attempt. Its secret and its *target*, the page to open after the
login, are kept in a cookie. Each attempt has its own cookie, named after its OAuth `state`, so that
logins in several tabs do not disturb each other. openid.py talks to the provider.
"""

from __future__ import annotations

import asyncio
import hmac
from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final
from urllib.parse import quote, unquote

from broker.api.security.sasl.exchange import VerifiedIdentity
from broker.http.site.openid import LoginAttempt, OpenIdProvider
from broker.http.site.problems import Problem
from broker.settings.node import OpenIdSettings

REDIRECT_TARGET_CHARACTERS_MAX: Final = 1_500
"""The longest target in a cookie. nginx refuses a response whose headers exceed 4 KiB."""
THREADS_MAX: Final = 8
THREADS_PER_ADDRESS_MAX: Final = 4
"""Anyone can begin a login, so one address must not occupy all threads."""


class SingleSignOnFlow:
    """Begins and completes logins at the provider. Methods raise Problem or `OpenIdProvider`'s
    errors.
    """

    ATTEMPT_LIFETIME_SECONDS: Final = 900

    def __init__(self, settings: OpenIdSettings, *, requires_verified_email: bool = False) -> None:
        self._provider = OpenIdProvider(settings, requires_verified_email=requires_verified_email)
        self._threads = ThreadPoolExecutor(THREADS_MAX, "sign-on")
        self._threads_by_address: Counter[str] = Counter()

    async def begin(self, redirect_uri: str, target: str, host: str) -> tuple[str, str, str]:
        """Return the provider's URL, and the name and the value of the attempt's cookie."""
        attempt, target = LoginAttempt(redirect_uri), quote(target, errors="replace")
        url = await self._run_in_thread(host, lambda: self._provider.login_url(attempt))
        value = (
            f"{attempt.secret}:{target if len(target) <= REDIRECT_TARGET_CHARACTERS_MAX else ''}"
        )
        return url, self.cookie_name(attempt.value("state")), value

    async def prove(
        self, redirect_uri: str, query: Mapping[str, str], cookie: str, host: str
    ) -> VerifiedIdentity:
        """Verify the provider's response `query`, and return the identity of the user.

        `cookie` is the value that `begin` returned, and `host` is the client's address.
        """
        attempt = LoginAttempt(redirect_uri, cookie.partition(":")[0])
        state = query.get("state", "")
        expected_state = attempt.value("state")
        if not attempt.secret or not hmac.compare_digest(expected_state.encode(), state.encode()):
            raise Problem(403, "this login has expired, or began in another browser; log in again")
        return await self._run_in_thread(host, lambda: self._provider.prove(attempt, query))

    @staticmethod
    def target(cookie: str) -> str:
        return unquote(cookie.partition(":")[2])

    @staticmethod
    def cookie_name(state: str) -> str:
        return "ottla-login-" + state.encode().hex()[:24]

    async def _run_in_thread[T](self, host: str, work: Callable[[], T]) -> T:
        """Run `work` in a thread.

        Raises Problem 429 if the address `host` uses too many threads.
        """
        if self._threads_by_address[host] >= THREADS_PER_ADDRESS_MAX:
            raise Problem(429, "too many logins from your address are in progress; try again")
        self._threads_by_address[host] += 1

        def release(done: asyncio.Future[T]) -> None:
            self._threads_by_address -= Counter([host])
            if not done.cancelled():
                done.exception()  # marks the error as retrieved, in case nobody awaits it

        future = asyncio.get_running_loop().run_in_executor(self._threads, work)
        future.add_done_callback(release)
        # Even if the request is cancelled, the thread counts against the limit until it ends.
        return await asyncio.shield(future)
