"""Decides who may learn the names of topics and groups from `/metrics` and `/health`.

These routes have no login. A request can only send the *token*, `http.metrics.token`, as a bearer
token (RFC 6750).
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from typing import Final

from broker.http.routes import HttpRequest
from broker.ports.addresses import is_loopback
lazy from broker.server.settings import NodeSettings

_OWN_HOSTS: Final = ("127.0.0.1", "::1", "::ffff:127.0.0.1")
"""Not all of 127.0.0.0/8, since a service mesh forwards other pods' requests from 127.0.0.6."""


class MonitoringAccess:
    """`is_exposed` is whether other machines can reach the port, directly or through a proxy."""

    def __init__(
        self,
        token: str | None = None,
        *,
        is_exposed: bool = False,
        has_authorizer: bool = False,
        has_proxy: bool = False,
    ) -> None:
        self.has_token = token is not None
        self.lacks_token = is_exposed and has_authorizer and token is None
        """Whether nobody can read the metrics, because they need a token and the node has none."""
        self.cluster_has_acls: Callable[[], bool] = lambda: False
        """A controller sets this. It need not have the brokers' setting for the authorizer."""
        self._token = (token or "").strip().encode()
        self._is_exposed = is_exposed
        self._has_proxy = has_proxy

    @classmethod
    def of(cls, settings: NodeSettings) -> MonitoringAccess:
        web, http = settings.web, settings.addresses.http()
        return cls(
            web.metrics_token,
            is_exposed=http is not None and web.exposes_metrics(is_loopback=is_loopback(http.host)),
            has_authorizer=settings.access.has_authorizer,
            has_proxy=web.has_proxy,
        )

    def may_scrape(self, request: HttpRequest) -> bool:
        return self._sends_token(request) if self.has_token else not self.lacks_token

    def may_metrics_name_topics(self) -> bool:
        """Whether a scrape that `may_scrape` has admitted may learn the names of topics."""
        return self.has_token or not (self._is_exposed and self.cluster_has_acls())

    def may_health_name_topics(self, request: HttpRequest) -> bool:
        """Whether the request may read the metrics, or comes from the node's own machine."""
        if request.host in _OWN_HOSTS and not self._has_proxy:
            return True
        return self.may_scrape(request) and self.may_metrics_name_topics()

    def _sends_token(self, request: HttpRequest) -> bool:
        scheme, _, sent_token = request.headers.get("authorization", "").partition(" ")
        is_equal = hmac.compare_digest(sent_token.strip().encode(), self._token)
        return scheme.lower() == "bearer" and is_equal and bool(self._token)
