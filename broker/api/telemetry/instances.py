"""The client instances that send metrics, and when they may send requests (KIP-714). Pure.

A client creates an instance id or receives one, and gets its subscription. A *get* is a
GetTelemetrySubscriptions request, and a *push* is a PushTelemetry request. The client pushes
metrics once per interval. With its last push, it reports that it terminates. The rules are those of
Kafka's ClientMetricsInstance:

    action              allowed                                      otherwise
    get                 an interval after the last get or push,      THROTTLING_QUOTA_EXCEEDED
                        or after an error that requires a new get
    push                once after each get, then every interval     THROTTLING_QUOTA_EXCEEDED
    push, terminating   at any time, once                            INVALID_REQUEST afterwards

An instance expires after three intervals without a request, at the earliest after a minute. If
there are too many instances, the one that was silent longest is removed.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from broker.api.telemetry.subscriptions import MergedSubscription, Subscriptions
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

INSTANCES_MAX: Final = 10_000
EXPIRY_MS_MIN: Final = 60_000
_PUSH_INTERVALS_UNTIL_EXPIRY: Final = 3
_EXPIRY_CHECK_INTERVAL_MS: Final = 10_000
_RESUBSCRIBE_CODES: Final = frozenset(
    {ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE}
)


@dataclass(slots=True)
class ClientInstance:
    """The state of one instance. Times are monotonic."""

    instance_id: Uuid
    wanted: MergedSubscription
    """The metrics and the push interval that the subscriptions request of this client."""
    subscription_id: int
    version: int
    """The version of the subscriptions from which `wanted` was computed."""
    seen_ms: int
    """The time of the instance's last request."""
    last_subscription_request_ms: int | None = None
    pushed_ms: int | None = None
    is_first_push_pending: bool = True
    """Whether the client has not pushed since it got its subscription."""
    terminating: bool = False
    last_error: ErrorCode = ErrorCode.NONE

    def check_subscription_request_rate(self, now_ms: int) -> None:
        """Raise THROTTLING_QUOTA_EXCEEDED if the client gets its subscription too early."""
        last_ms = max(
            (t for t in (self.last_subscription_request_ms, self.pushed_ms) if t is not None),
            default=None,
        )
        is_early = last_ms is not None and now_ms - last_ms < self.wanted.interval_ms
        if is_early and self.last_error not in _RESUBSCRIBE_CODES:
            raise _too_early_error()
        self.last_subscription_request_ms = now_ms
        self.is_first_push_pending = True
        self.last_error = ErrorCode.NONE

    def check_push(self, now_ms: int, *, terminating: bool) -> None:
        """Raise THROTTLING_QUOTA_EXCEEDED if the push is too early, or INVALID_REQUEST after the
        client has terminated."""
        if self.terminating:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "the client has already reported that it terminates"
            )
        is_due = self.pushed_ms is None or now_ms - self.pushed_ms >= self.wanted.interval_ms
        if self.is_first_push_pending or is_due:
            self.pushed_ms = now_ms
            self.is_first_push_pending = False
        elif not terminating:
            raise _too_early_error()
        self.terminating = terminating

    def is_expired(self, now_ms: int) -> bool:
        """Whether the instance has expired."""
        return now_ms - self.seen_ms > max(
            EXPIRY_MS_MIN, _PUSH_INTERVALS_UNTIL_EXPIRY * self.wanted.interval_ms
        )


class ClientInstances:
    """The client instances that have contacted this broker.

    `forget` is called with an instance id when the metrics of that instance must be removed from
    /metrics.
    """

    def __init__(self, forget: Callable[[Uuid], None]) -> None:
        self._forget = forget
        self._subscriptions = Subscriptions({})
        self._version = 0
        self._instances: OrderedDict[Uuid, ClientInstance] = OrderedDict()  # silent longest first
        self._swept_ms: int | None = None

    def __len__(self) -> int:
        return len(self._instances)

    @property
    def has_subscriptions(self) -> bool:
        """Whether any subscription requests metrics of clients."""
        return not self._subscriptions.is_empty

    def set_subscriptions(self, subscriptions: Subscriptions) -> None:
        """Replace the subscriptions. They apply to each instance from its next request on."""
        self._subscriptions = subscriptions
        self._version += 1

    def find(self, instance_id: Uuid, client: Mapping[str, str], now_ms: int) -> ClientInstance:
        """Return the instance with this id.

        The instance is created anew if it is unknown or if the subscriptions have changed. The
        client may then get its subscription and push at once.
        """
        self.maybe_remove_expired(now_ms)
        instance = self._instances.get(instance_id)
        if instance is None or instance.version != self._version:
            subscription = self._subscriptions.wanted(client)
            if instance is None and len(self._instances) >= INSTANCES_MAX:
                self._forget(self._instances.popitem(last=False)[0])
            if instance is not None and instance.wanted != subscription:
                self._forget(instance_id)  # its old metrics may not be requested any more
            instance = ClientInstance(
                instance_id,
                subscription,
                subscription.subscription_id(instance_id),
                self._version,
                now_ms,
            )
            self._instances[instance_id] = instance
        instance.seen_ms = now_ms
        self._instances.move_to_end(instance_id)
        return instance

    def maybe_remove_expired(self, now_ms: int) -> bool:
        """Remove expired instances, at most once in ten seconds. Return whether the check ran."""
        if self._swept_ms is not None and now_ms - self._swept_ms < _EXPIRY_CHECK_INTERVAL_MS:
            return False
        self._swept_ms = now_ms
        expired = [key for key, instance in self._instances.items() if instance.is_expired(now_ms)]
        for instance_id in expired:
            del self._instances[instance_id]
            self._forget(instance_id)
        return True


def _too_early_error() -> ProtocolError:
    return ProtocolError(
        ErrorCode.THROTTLING_QUOTA_EXCEEDED, "the push interval of the client is not over"
    )
