"""Sends requests to the schema registry in the background, so that no codec blocks.

confluent-kafka's serializers receive a `SchemaRegistry` in place of their blocking client. A call
returns a response that has arrived earlier, or starts the request and raises `SchemaPending`.

A *refusal* is the registry's rejection of a request, because the schema is missing, invalid or
incompatible. A *denial* is HTTP 401 or 403: the app lacks a login or a permission. A refusal raises
`RequestRefused`, but after a denial or during an outage the caller waits and retries. The
*cluster's own registry* is the one that Ottla's brokers serve.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import math
import os
import re
import threading
import time
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, replace
from functools import partialmethod
from typing import Any, Final

from ottla.app.errors import reason
from ottla.core.backoff import Backoff
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.rate_limited_log import RateLimitedLogger
lazy from ottla.client.administration.registry_address import NoRegistryError

logger = logging.getLogger("ottla.app")

URL_VARIABLE: Final = "OTTLA_SCHEMA_REGISTRY"
_MISSING_URL_MESSAGE: Final = (
    "the URL of a schema registry is missing; pass schema_registry='http://HOST:8081' "
    f"to App, or set {URL_VARIABLE}"
)
_CLIENT_DEFAULTS: Final = {"timeout": 5, "max.retries": 0}
_CLUSTER_REGISTRY_TIMEOUT_SECONDS: Final = 15
"""The time-out for the cluster's own registry.

The first request makes a broker load its registry, which is slow on a busy machine.
"""
_SCHEMA_WAIT_SECONDS: Final = 0.5
_OPTIONAL_SCHEMA_WAIT_SECONDS: Final = 3.0
"""How long a caller waits if it can continue without the response."""
_RETRY_MS: Final = 500
_REFUSAL_CACHE_MS: Final = 5_000
"""How long a refusal is remembered, and the longest pause after a denial."""
_WARNING_INTERVAL_MS: Final = 30_000
_CONCURRENT_REQUESTS_MAX: Final = 8
_CACHED_RESPONSES_MAX: Final = 10_000
_NOT_FOUND_ERROR_CODES: Final = (40401, 40402, 40403)
"""The error codes for a missing subject, version and schema.

A bare 404 comes from a proxy or from a wrong URL.
"""
_SCHEMA_REJECTED_STATUSES: Final = (409, 422)
_AUTH_ERROR_STATUSES: Final = (401, 403)
_THREAD_NAME: Final = "ottla-schema-registry"


@dataclass(frozen=True, slots=True, kw_only=True)
class Format:
    """The options that all formats have. They affect only writing."""

    subject: str | None = None
    """The subject in the registry. The default is the name of the topic, followed by ``-value``."""
    register: bool = True
    """Whether to register the schema. If False, the subject must already have the schema."""


@dataclass(frozen=True, slots=True)
class Avro(Format):
    """Avro in Confluent's framing. It needs the extra ``avro``."""

    schema: str | None = None
    """The schema as JSON text. By default, the schema is derived from the type."""


@dataclass(frozen=True, slots=True)
class JsonSchema(Format):
    """JSON in Confluent's framing. It needs the extra ``json-schema``."""

    schema: str | None = None
    """The schema as JSON text. By default, the schema is derived from the type."""


@dataclass(frozen=True, slots=True)
class Protobuf(Format):
    """A generated Protobuf message in Confluent's framing. It needs the extra ``protobuf``."""


class SchemaPending(OttlaError):
    """The schema registry has not responded yet. The record is not at fault: wait and retry."""

    def __init__(
        self,
        text: str,
        done: concurrent.futures.Future[None] | None = None,
        *,
        has_failed: bool = False,
    ) -> None:
        super().__init__(text)
        self._done = done or concurrent.futures.Future()
        self.has_failed = has_failed
        """Whether the latest request has failed. Otherwise the registry may only be slow."""

    async def wait(self) -> None:
        """Wait until a retry may succeed, but at most half a second."""
        await asyncio.wait([asyncio.wrap_future(self._done)], timeout=_SCHEMA_WAIT_SECONDS)

    def wait_sync(self) -> None:
        """Block the thread until a retry may succeed, but at most half a second."""
        concurrent.futures.wait([self._done], _SCHEMA_WAIT_SECONDS)


class RequestRefused(LookupError):
    """The registry rejects a request, because the schema is missing, invalid or incompatible."""


@dataclass(frozen=True, slots=True)
class _Response:
    """The cached result of a request: a value, a refusal or a denial, valid until `expiry`."""

    value: Any = None
    refusal: str | None = None
    expiry: float = math.inf
    denial: str | None = None
    """The error text if the app lacks a login or a right.

    The app's records then wait, since an operator can fix the cause.
    """
    backoff: Backoff | None = None
    """The delay between a denial and the next request."""


class SchemaRegistry:
    """A schema registry client whose calls raise `SchemaPending` instead of blocking.

    `settings` is a URL, or the settings of confluent-kafka's `SchemaRegistryClient`. If neither
    `settings` nor `default_url` has a URL, the cluster's own registry is used. `connection` returns
    librdkafka's settings for the cluster.
    """

    def __init__(
        self,
        settings: str | Mapping[str, Any] | None = None,
        connection: Callable[[], Mapping[str, Any]] | None = None,
        default_url: Callable[[], str] = lambda: os.environ.get(URL_VARIABLE, ""),
    ) -> None:
        self._settings = {"url": settings} if isinstance(settings, str) else dict(settings or {})
        self._connection = connection
        self._default_url = default_url
        self._is_open = False
        self._client: Any = None
        self._url = ""
        self._discovery_lock = threading.Lock()
        self._lock = threading.Lock()
        self._requests: dict[Hashable, concurrent.futures.Future[None]] = {}
        self._responses: dict[Hashable, _Response] = {}
        self._last_error: str | None = None
        self._outage_log = RateLimitedLogger(logger, interval_ms=_WARNING_INTERVAL_MS)
        self._unanswered_since = math.inf
        self._cluster_id: str | None = None
        self.generation = 0
        """Grows at each `forget`. A cache of schema ids is valid only for one generation."""
        self.has_forgotten = False
        """Whether `forget` has dropped responses, and the registry has not responded since."""
        self.before_request: Callable[[bool], None] = lambda _: None
        """Runs on the thread of each request, and receives `is_of_cluster`."""

    def forget(self) -> None:
        """Drop all responses, because the cluster may have been replaced by one with other ids.

        This takes no lock, since librdkafka's callbacks call it.
        """
        self.has_forgotten = self.has_forgotten or bool(self._responses)
        self._responses = {}
        self.generation += 1

    def forget_if_other_cluster(self, cluster_id: str | None) -> None:
        """Call `forget` if the previous call of this method named another cluster."""
        if cluster_id is not None:
            if self._cluster_id not in (None, cluster_id):
                self.forget()
            self._cluster_id = cluster_id

    def open(self) -> None:
        """Create the client without connecting.

        Raises ConfigError if the settings are missing or wrong.
        """
        if self._is_open:
            return
        from confluent_kafka.schema_registry import SchemaRegistryClient

        self._settings["url"] = self._settings.get("url") or self._default_url()
        url = self._url = str(self._settings["url"])
        if self.is_of_cluster:
            url = "http://localhost"  # only to check the other settings
        if not url.startswith(("http://", "https://")):
            raise ConfigError(_MISSING_URL_MESSAGE)
        try:
            client = SchemaRegistryClient({**_CLIENT_DEFAULTS, **self._settings, "url": url})
        except (ValueError, TypeError, OSError) as error:
            raise ConfigError(f"schema_registry is wrong: {reason(error)}") from None
        self._client = None if self.is_of_cluster else client
        self._is_open = True
        for library in ("httpx", "httpx2"):
            logging.getLogger(library).addFilter(_filter_httpx_request_log)

    def check_offered(self) -> None:
        """Raise ConfigError if a codec needs the cluster's registry and there is none.

        This blocks.
        """
        if self._connection is None or not (self._is_open and self.is_of_cluster):
            return
        from ottla.app.codecs.cluster_registry import address_of, security_of

        connection = self._connection()
        security = security_of(connection)
        try:
            address_of(connection, security)
        except NoRegistryError as error:
            raise ConfigError(f"{_MISSING_URL_MESSAGE} ({error.problem})") from None
        except OttlaError:
            pass  # an outage: the records that need the registry wait

    @property
    def is_of_cluster(self) -> bool:
        """Whether the cluster's own registry is used, because no URL has been chosen so far."""
        return self._connection is not None and not self._settings.get("url")

    def is_worth_waiting(self, began_at: float) -> bool:
        """Return whether a caller that can do without a response should keep waiting.

        The wait is measured from `began_at`, or from the first unanswered request if that is
        earlier. So during a long outage only the first callers wait, and later callers give up at
        once.
        """
        return (
            time.monotonic() - min(began_at, self._unanswered_since) < _OPTIONAL_SCHEMA_WAIT_SECONDS
        )

    def renewed(self) -> SchemaRegistry:
        """Return a registry with the same settings, but without connections or cached responses."""
        return SchemaRegistry(self._settings, self._connection, self._default_url)

    def config(self) -> dict[str, Any]:
        """Return the settings, which the serializers pass to their rules."""
        return self._settings

    def _cached_or_start_request(
        self, method: str, *arguments: Hashable, **options: Hashable
    ) -> Any:
        """Return a cached response, or start the request and raise SchemaPending.

        Raises RequestRefused if the registry rejects the request.
        """
        key = (method, arguments, *options.items())
        with self._lock:
            response = self._responses.get(key)
            if response is not None and time.monotonic() < response.expiry:
                if response.refusal is not None:
                    raise RequestRefused(f"the schema registry reports: {response.refusal}")
                if response.denial is not None:
                    raise SchemaPending(response.denial, has_failed=True)
                return response.value
            if key not in self._requests and len(self._requests) < _CONCURRENT_REQUESTS_MAX:
                self._unanswered_since = min(self._unanswered_since, time.monotonic())
                threading.Thread(
                    target=self._request,
                    args=(key, lambda client: getattr(client, method)(*arguments, **options)),
                    name=_THREAD_NAME,
                    daemon=True,
                ).start()
                self._requests[key] = concurrent.futures.Future()
            # If too many requests are running to start this one, wait for the oldest of them.
            done = self._requests.get(key) or next(iter(self._requests.values()))
        text = (response and response.denial) or self._describe_outage()
        raise SchemaPending(text, done, has_failed=self._last_error is not None)

    get_schema = partialmethod(_cached_or_start_request, "get_schema")
    get_version = partialmethod(_cached_or_start_request, "get_version")
    lookup_schema = partialmethod(_cached_or_start_request, "lookup_schema")
    register_schema = partialmethod(_cached_or_start_request, "register_schema")
    register_schema_full_response = partialmethod(
        _cached_or_start_request, "register_schema_full_response"
    )

    def _request(self, key: Hashable, send: Callable[[Any], Any]) -> None:
        """Send a request on this background thread, cache the response, and wake the waiters."""
        self.before_request(self.is_of_cluster)
        responses = self._responses  # a response that `forget` overtakes is dropped with these
        response = self._try_request(send)
        if response is None or response.refusal is not None:
            # A refusal is believed only if the request is refused twice, since a replica of the
            # registry may not have a new schema yet. After a failed request, the sleep only delays
            # the next try.
            time.sleep(_RETRY_MS / 1000)
            response = response and self._try_request(send)
        with self._lock:
            if response is not None:
                if response.denial is not None:
                    backoff = responses.get(key, response).backoff
                    backoff = backoff or Backoff(_RETRY_MS, _REFUSAL_CACHE_MS)
                    expiry = time.monotonic() + backoff.next_delay_seconds()
                    response = replace(response, expiry=expiry, backoff=backoff)
                else:
                    self._unanswered_since, self.has_forgotten = math.inf, False
                if len(responses) >= _CACHED_RESPONSES_MAX:
                    del responses[next(iter(responses))]
                responses[key] = response
            done = self._requests.pop(key)
        done.set_result(None)

    def _try_request(self, send: Callable[[Any], Any]) -> _Response | None:
        """Send a request and return the response, or None if the registry is unavailable."""
        client = None
        try:
            client = self._client or self._discover_client()
            # The client's own caches may contain an incomplete response, or another cluster's ids.
            client.clear_caches()
            response = _Response(_require_schema(send(client)))
        except Exception as error:
            if not _is_refusal(error):
                denial = None
                if getattr(error, "http_status_code", None) in _AUTH_ERROR_STATUSES:
                    denial = f"{self._name()} refuses the app: {reason(error)}"
                self._last_error = None if denial else reason(error)
                if self.is_of_cluster and self._client is client:
                    self._client = None  # the next request may choose another broker
                if self._outage_log.allows():
                    logger.warning(
                        "%s; the records that need it wait", denial or self._describe_outage()
                    )
                return None if denial is None else _Response(denial=denial)
            response = _Response(None, reason(error), time.monotonic() + _REFUSAL_CACHE_MS / 1000)
        self._last_error = None
        return response

    def _discover_client(self) -> Any:
        """Return the client for the cluster's own registry, after asking a broker for its address
        if necessary.
        """
        from ottla.app.codecs.cluster_registry import connect

        assert self._connection is not None
        with self._discovery_lock:
            client = self._client
            if client is None:
                self._url = ""
                settings = {
                    **_CLIENT_DEFAULTS,
                    "timeout": _CLUSTER_REGISTRY_TIMEOUT_SECONDS,
                    **self._settings,
                }
                self._url, client = connect(self._connection(), settings)
                self._client = client
            return client

    def _name(self) -> str:
        url = re.sub(r"//[^/]*@", "//", self._url)  # without the password
        return f"the schema registry at {url}" if url else "the schema registry of the cluster"

    def _describe_outage(self) -> str:
        return f"{self._name()} is unavailable: {self._last_error or 'no response yet'}"


def _filter_httpx_request_log(record: logging.LogRecord) -> bool:
    """Hide the INFO entry that httpx logs for each registry request, unless DEBUG is enabled.

    The requests of handlers are still logged.
    """
    return (
        record.threadName != _THREAD_NAME
        or record.levelno > logging.INFO
        or logger.isEnabledFor(logging.DEBUG)
    )


def _is_refusal(error: Exception) -> bool:
    return (
        getattr(error, "error_code", None) in _NOT_FOUND_ERROR_CODES
        or getattr(error, "http_status_code", None) in _SCHEMA_REJECTED_STATUSES
    )


def _require_schema(value: Any) -> Any:
    """Return the response, or raise ValueError if it has no schema.

    The client accepts any JSON object as a response, even one from another service.
    """
    if value is None or None in (getattr(value, "schema_str", ""), getattr(value, "schema_id", 0)):
        raise ValueError("the response has no schema; check the URL")
    return value
