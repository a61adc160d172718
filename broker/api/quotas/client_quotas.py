"""Enforces client quotas on this broker: measures each client's rate, and computes its throttle
time.

A *pause* is that throttle time. To *charge* a request is to add its bytes or its time to the
client's rate. A *mutation* is the creation or deletion of a partition (KIP-599). table.py finds the
quota that applies, and rate.py does the arithmetic.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, TypeAlias

from broker.api import resolved
from broker.api.quotas.rate import (
    DEFAULT_WINDOW_COUNT,
    DEFAULT_WINDOW_MS,
    TokenBucket,
    WindowedRate,
)
from broker.api.quotas.table import Quota, QuotaClient, QuotaKind, QuotaTable
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError

RATES_MAX: Final = 10_000
THROTTLE_MS_MAX: Final = 30_000
"""The longest pause that one response asks for.

If the client still exceeds its quota afterwards, the next response asks for another pause.
"""
CLIENT_ID_CHARACTERS_MAX: Final = 255
"""Client ids are truncated to this length for quota look-ups. No quota has a longer name."""

_Key: TypeAlias = tuple[QuotaKind, tuple[str | None, str | None]]
"""A kind of quota, and the (user, client id) of the clients that share one rate."""


class ClientQuotas:
    """Charges requests, and computes the pause of their clients.

    Each broker measures rates independently, as in Kafka: a client may use its full quota on every
    broker. If a client exceeds its quota, the response states how long it must pause, and the
    broker does not read its connection for that long (KIP-219). The broker measures only clients
    that have a quota. If there are more than `RATES_MAX`, it forgets the rate that was used longest
    ago.

    All calls are on the event loop.
    """

    def __init__(
        self,
        cache: MetadataCache,
        clock: Clock,
        *,
        windows: int = DEFAULT_WINDOW_COUNT,
        window_ms: int = DEFAULT_WINDOW_MS,
        mutation_burst_seconds: int = DEFAULT_WINDOW_COUNT,
    ) -> None:
        self.kinds: frozenset[QuotaKind] = frozenset()
        """The kinds for which at least one quota exists. Callers measure no other kind."""
        self.throttles = dict.fromkeys(QuotaKind, 0)
        """How often clients had to pause, by the kind of quota that they exceeded."""
        self.throttled_ms = dict.fromkeys(QuotaKind, 0)
        self._cache = cache
        self._clock = clock
        self._windows = windows
        self._window_ms = window_ms
        self._mutation_burst_seconds = mutation_burst_seconds
        self._table = QuotaTable({})
        # The limit and the token bucket of each mutation quota, least recently used first.
        self._buckets: OrderedDict[_Key, tuple[float, TokenBucket]] = OrderedDict()
        self._rates: OrderedDict[_Key, WindowedRate] = OrderedDict()  # least recently used first
        cache.subscribe(self._on_delta)

    def limits(self, kind: QuotaKind, client: QuotaClient) -> bool:
        """Return whether the client has a quota of this kind.

        Callers may cache the result until `resolved.invalidate` is called, which happens when
        quotas change.
        """
        return kind in self.kinds and self._table.find(kind, client) is not None

    def charge(self, kind: QuotaKind, client: QuotaClient, amount: float) -> int:
        """Count `amount` and return how long the client must pause, in ms."""
        quota = self._table.find(kind, client)
        if quota is None:
            return 0
        now_ms = self._clock.now_ms()
        rate = self._rate(kind, quota)
        rate.record(amount, now_ms)
        return self._limit_and_count_throttle(kind, rate.throttle_ms(quota.limit, now_ms))

    def _limit_and_count_throttle(self, kind: QuotaKind, throttle_ms: int) -> int:
        bounded_ms = min(throttle_ms, self._throttle_ms_max(kind))
        if bounded_ms:
            self.throttles[kind] += 1
            self.throttled_ms[kind] += bounded_ms
        return bounded_ms

    def maybe_charge(self, kind: QuotaKind, client: QuotaClient, amount: float) -> int:
        """If `amount` is within the quota, count it and return 0. Else return the pause, in ms.

        An amount that exceeds the whole quota is accepted if the client was idle before. Without
        this exception, such an amount would never fit, however long the client waited.
        """
        quota = self._table.find(kind, client)
        if quota is None:
            return 0
        now_ms = self._clock.now_ms()
        rate = self._rate(kind, quota)
        throttle_ms = rate.throttle_ms(quota.limit, now_ms, amount)
        if throttle_ms and not rate.is_idle:
            return self._limit_and_count_throttle(kind, throttle_ms)
        rate.record(amount, now_ms)
        return 0

    def burst(self, kind: QuotaKind, client: QuotaClient) -> float | None:
        """Return the most that the client may use at once without a pause, or None if it has no
        limit.
        """
        quota = self._table.find(kind, client)
        return None if quota is None else self._rate(kind, quota).burst(quota.limit)

    def mutation_throttle_ms(self, client: QuotaClient) -> int:
        """Return how long the client must wait to create or delete partitions, or 0 if it need not
        wait.
        """
        bucket = self._bucket(client)
        return 0 if bucket is None else bucket.throttle_ms(self._clock.now_ms())

    def charge_mutations(self, client: QuotaClient, partitions: int) -> None:
        """Count partitions that are created or deleted. A negative number refunds them."""
        bucket = self._bucket(client)
        if bucket is not None:
            bucket.take(partitions, self._clock.now_ms())

    def record_mutation_throttle(self, client: QuotaClient) -> int:
        """Return how long the client must pause, in ms, and count the pause in the metrics."""
        return self._limit_and_count_throttle(QuotaKind.MUTATION, self.mutation_throttle_ms(client))

    def _bucket(self, client: QuotaClient) -> TokenBucket | None:
        """Return the token bucket of the client's mutation quota, or None if it has no such
        quota.
        """
        quota = self._table.find(QuotaKind.MUTATION, client)
        if quota is None:
            return None
        key, now_ms = (QuotaKind.MUTATION, quota.shared_by), self._clock.now_ms()
        limit, bucket = self._buckets.get(key, (None, None))
        if bucket is None:
            if len(self._buckets) >= RATES_MAX:
                self._buckets.popitem(last=False)
            bucket = TokenBucket(quota.limit, self._mutation_burst_seconds, now_ms)
        elif limit != quota.limit:
            bucket.set_rate(quota.limit, now_ms)
        self._buckets[key] = quota.limit, bucket
        self._buckets.move_to_end(key)
        return bucket

    def _throttle_ms_max(self, kind: QuotaKind) -> int:
        # As in Kafka, the pause for the request quota is at most one window. A longer pause would
        # not recover the processing time that the client has already used.
        return self._window_ms if kind is QuotaKind.REQUEST else THROTTLE_MS_MAX

    def _rate(self, kind: QuotaKind, quota: Quota) -> WindowedRate:
        key = kind, quota.shared_by
        rate = self._rates.get(key)
        if rate is None:
            if len(self._rates) >= RATES_MAX:
                self._rates.popitem(last=False)
            rate = self._rates[key] = WindowedRate(self._windows, self._window_ms)
        else:
            self._rates.move_to_end(key)
        return rate

    def _on_delta(self, delta: MetadataDelta) -> None:
        """Rebuild the table of quotas if this metadata change concerns them."""
        if delta.quotas or delta.snapshot:
            self._table = QuotaTable(dict(self._cache.state.quotas))
            self.kinds = self._table.kinds
            resolved.invalidate()
            if not self.kinds:
                self._rates.clear()
            if QuotaKind.MUTATION not in self.kinds:
                self._buckets.clear()


def quota_client_of(principal: str, client_id: str | None) -> QuotaClient:
    """Return the client that sent a request; `principal` is ``type:name``."""
    return QuotaClient(principal.partition(":")[2], (client_id or "")[:CLIENT_ID_CHARACTERS_MAX])


class MutationQuota:
    """Charges one request against the client's quota for creating and deleting partitions.

    If `quotas` is None, nothing is charged. `is_strict` says that the version of the request allows
    the error THROTTLING_QUOTA_EXCEEDED.

    The broker charges a request topic by topic, in its order, before it sends the request to the
    controller. It refunds the charge for topics that the controller refuses. Once the quota is
    used up, each further topic fails with THROTTLING_QUOTA_EXCEEDED, so that the client retries it.
    API versions older than KIP-599 do not know this error. The broker serves such requests in full
    and then pauses their connection while the quota recovers.

    Each broker enforces this quota independently, like all other quotas. In Kafka, the controller
    enforces it for the whole cluster.
    """

    def __init__(
        self, quotas: ClientQuotas | None, client: QuotaClient, *, is_strict: bool
    ) -> None:
        self._quotas = quotas
        self._client = client
        self._is_strict = is_strict
        self._charged: dict[object, int] = {}
        self._has_refused = False

    def charge(self, topic: object, partitions: int) -> None:
        """Charge the partitions to create or delete in a topic.

        Raises THROTTLING_QUOTA_EXCEEDED if the quota is used up and the request is strict.
        """
        if self._quotas is None or partitions <= 0:
            return
        throttle_ms = self._quotas.mutation_throttle_ms(self._client)
        if throttle_ms and self._is_strict:
            self._has_refused = True
            raise ProtocolError(
                ErrorCode.THROTTLING_QUOTA_EXCEEDED,
                f"the client exceeds its controller_mutation_rate: retry in {throttle_ms} ms",
            )
        self._quotas.charge_mutations(self._client, partitions)
        self._charged[topic] = partitions

    def refund(self, topic: object) -> None:
        """Refund the charge for a topic that the controller did not change."""
        partitions = self._charged.pop(topic, 0)
        if partitions and self._quotas is not None:
            self._quotas.charge_mutations(self._client, -partitions)

    def throttle_ms(self) -> int:
        """Return how long the client must pause, in ms, and count the pause in the metrics.

        As in Kafka, a strict request that succeeded causes no pause, even if it used up the quota.
        The client's next request fails with THROTTLING_QUOTA_EXCEEDED instead.
        """
        if self._quotas is None or (self._is_strict and not self._has_refused):
            return 0
        return self._quotas.record_mutation_throttle(self._client)
