"""Receives the metrics that clients send (KIP-714).

Clients fetch their subscription with GetTelemetrySubscriptions (`get`), and send metrics with
PushTelemetry (`push`). The values are exported as Prometheus series (series.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from broker.api.telemetry.instances import ClientInstance, ClientInstances
from broker.api.telemetry.otlp import DecodedPush, decode_push
from broker.api.telemetry.series import CLIENT_SERIES_MAX, ClientSeriesStore
from broker.api.telemetry.subscriptions import Subscriptions
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.metadata.state import CLIENT_METRICS
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID, Uuid, uuid_text
from ottla.core.rate_limited_log import RateLimitedLogger
from ottla.record.compression import Compression, TooLarge

logger = logging.getLogger(__name__)

ACCEPTED_COMPRESSIONS: Final = (
    Compression.ZSTD,
    Compression.LZ4,
    Compression.GZIP,
    Compression.SNAPPY,
)
"""The compression types that clients may use, in order of preference. Uncompressed metrics are also
accepted, as in Kafka."""
_RESERVED_INSTANCE_IDS: Final = frozenset({NIL_UUID, bytes(15) + b"\x01"})  # Kafka's Uuid.RESERVED
_RESOURCE_LABELS: Final = (
    "client_rack",
    "group_id",
    "group_instance_id",
    "group_member_id",
    "transactional_id",
)
"""The resource attributes that KIP-714 names."""


@dataclass(frozen=True, slots=True)
class TelemetryClient:
    """The sender of metrics, as its connection describes it. `software` is ``name/version``."""

    client_id: str
    software: str
    address: str
    port: int

    def selectors(self, instance_id: Uuid) -> dict[str, str]:
        """Return the properties that a subscription's `match` tests, by their KIP-714 names."""
        name, _, version = self.software.partition("/")
        return {
            "client_instance_id": uuid_text(instance_id),
            "client_id": self.client_id,
            "client_software_name": name,
            "client_software_version": version,
            "client_source_address": self.address,
            "client_source_port": str(self.port),
        }


class TelemetryReceiver:
    """Serves the two telemetry APIs.

    Payloads are decompressed and decoded on a thread, one at a time. So they do not block the event
    loop, and never use more memory than one payload of the largest size. The other state has its
    own limits (instances.py, series.py).

    Use it only on the event loop.
    """

    def __init__(self, cache: MetadataCache, clock: Clock, *, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        """The largest payload, both compressed and decompressed (telemetry.max.bytes)."""
        self.series = ClientSeriesStore()
        self.instances = ClientInstances(self.series.remove)
        self.pushes: Counter[ErrorCode] = Counter()
        """The number of pushes, by result."""
        self.points_left_out = 0
        """The number of dropped data points: those that exceeded a limit, were neither gauges nor
        sums, or were not requested.
        """
        self._cache = cache
        self._clock = clock
        self._decode_lock = asyncio.Lock()
        self._damage_log = RateLimitedLogger(logger, clock.now_ms)
        cache.subscribe(self._on_delta)

    def get(self, instance_id: Uuid, client: TelemetryClient) -> ClientInstance:
        """Return the instance with the metrics to send. Raises THROTTLING_QUOTA_EXCEEDED."""
        now_ms = self._clock.now_ms()
        instance = self.instances.find(instance_id, client.selectors(instance_id), now_ms)
        instance.check_subscription_request_rate(now_ms)
        return instance

    async def push(
        self,
        instance_id: Uuid,
        client: TelemetryClient,
        subscription_id: int,
        compression: int,
        payload: bytes,
        *,
        terminating: bool,
    ) -> None:
        """Receive a push. Raises INVALID_REQUEST, THROTTLING_QUOTA_EXCEEDED,
        UNKNOWN_SUBSCRIPTION_ID, UNSUPPORTED_COMPRESSION_TYPE, TELEMETRY_TOO_LARGE or
        INVALID_RECORD."""
        instance: ClientInstance | None = None
        try:
            if instance_id in _RESERVED_INSTANCE_IDS:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the client instance id is empty or reserved"
                )
            now_ms = self._clock.now_ms()
            selectors = client.selectors(instance_id)
            instance = self.instances.find(instance_id, selectors, now_ms)
            instance.check_push(now_ms, terminating=terminating)
            codec = self._check_push(instance, subscription_id, compression, len(payload))
            if payload:
                async with self._decode_lock:
                    decoded = await self._decode(instance, payload, codec)
                self._store_points(instance, selectors, decoded)
        except ProtocolError as error:
            self.pushes[error.code] += 1
            if instance is not None:
                instance.last_error = error.code
            self._maybe_log_damaged_payload(client, error)
            raise
        self.pushes[ErrorCode.NONE] += 1
        instance.last_error = ErrorCode.NONE

    def _check_push(
        self, instance: ClientInstance, subscription_id: int, compression: int, size: int
    ) -> Compression:
        if subscription_id != instance.subscription_id:
            raise ProtocolError(
                ErrorCode.UNKNOWN_SUBSCRIPTION_ID, "the subscription has changed; get it again"
            )
        try:
            codec = Compression(compression)
        except ValueError:
            raise ProtocolError(
                ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression type {compression} is unknown"
            ) from None
        if size > self.bytes_max:
            raise ProtocolError(
                ErrorCode.TELEMETRY_TOO_LARGE,
                f"the metrics have {size} bytes; telemetry.max.bytes is {self.bytes_max}",
            )
        return codec

    async def _decode(
        self, instance: ClientInstance, payload: bytes, codec: Compression
    ) -> DecodedPush:
        wants = instance.wanted.wants
        try:
            return await asyncio.to_thread(
                decode_push, payload, codec, self.bytes_max, wants, CLIENT_SERIES_MAX
            )
        except TooLarge:
            raise ProtocolError(
                ErrorCode.TELEMETRY_TOO_LARGE,
                f"the decompressed metrics are larger than telemetry.max.bytes, {self.bytes_max}",
            ) from None
        except DecodeError as error:
            raise ProtocolError(ErrorCode.INVALID_RECORD, str(error)) from None

    def _store_points(
        self, instance: ClientInstance, selectors: Mapping[str, str], decoded: DecodedPush
    ) -> None:
        self.points_left_out += decoded.left_out
        identity_labels = {name: selectors[name] for name in ("client_id", "client_instance_id")}
        info = {
            name: selectors[name]
            for name in ("client_software_name", "client_software_version", "client_source_address")
        }
        for name in _RESOURCE_LABELS:
            if name in decoded.resource:
                info[name] = decoded.resource[name]
        self.series.put(instance.instance_id, identity_labels, info, decoded.points)

    def _maybe_log_damaged_payload(self, client: TelemetryClient, error: ProtocolError) -> None:
        """Log damaged payloads, at most one line per minute, since any client can send many."""
        if error.code is not ErrorCode.INVALID_RECORD:
            return
        self._damage_log.warning(
            "metrics of client %r at %s were rejected: %s",
            client.client_id,
            client.address,
            error.message,
        )

    def _on_delta(self, delta: MetadataDelta) -> None:
        if delta.snapshot or any(kind == CLIENT_METRICS for kind, _ in delta.configs):
            configs = self._cache.state.configs
            self.instances.set_subscriptions(
                Subscriptions(
                    {
                        name: values
                        for (kind, name), values in configs.items()
                        if kind == CLIENT_METRICS
                    }
                )
            )
