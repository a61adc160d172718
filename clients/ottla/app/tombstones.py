"""Applies the client's check of tombstones (client/producing/tombstones.py) to an app's records."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final
from weakref import WeakMethod

from confluent_kafka import KafkaError, KafkaException

from ottla.app.connection import DefaultPartitioner
from ottla.app.error_texts import error_message
from ottla.app.errors import SendError
from ottla.app.outputs import ANY_PARTITION
from ottla.client.errors import AuthenticationError, UnsupportedApiError, sentence
from ottla.client.producing.tombstones import TombstoneCheck, Verdict, refusal_text
from ottla.core.addresses import Address
from ottla.core.clock import SystemClock
from ottla.core.errors import ConfigError, OttlaError
lazy from ottla.client.connections.cluster import Cluster

logger = logging.getLogger("ottla.app")

_RETRY_SECONDS: Final = 0.25


class TombstoneGuard:
    """Checks the tombstones of a producer with these settings of librdkafka.

    `describe` is a method that returns the producer's metadata of a topic. The methods raise
    SendError. Its code is INVALID_RECORD if the tombstone is refused.
    """

    def __init__(self, settings: Mapping[str, Any], describe: Callable[[str], Any]) -> None:
        self._is_on = isinstance(settings.get("partitioner"), DefaultPartitioner)
        self._settings = dict(settings)
        self._bootstrap: str = settings.get("bootstrap.servers", "")
        self._describe = WeakMethod(describe)  # a cycle would keep the producer alive
        self._check = TombstoneCheck(partial(_connect, self._settings), SystemClock())

    def applies_to(self, value: bytes | None, key: bytes | None, partition: int | None) -> bool:
        """Return whether a record is a tombstone whose partition the default hash chooses."""
        is_hashed = key is not None and partition in (None, ANY_PARTITION)
        return value is None and is_hashed and self._is_on

    def check(self, topic: str, key: bytes | None, seconds_max: float | None = 0.0) -> None:
        """Check a tombstone. This blocks, and retries a failed sample for up to `seconds_max`."""
        deadline = _deadline_after(seconds_max)
        while (verdict := self._try_sample(topic, deadline)) is None:
            time.sleep(_RETRY_SECONDS)
        _raise_if_missed(topic, key, verdict)

    async def check_on_loop(self, topic: str, key: bytes | None, seconds_max: float | None) -> None:
        """Check a tombstone as `check` does, but without blocking the loop."""
        deadline = _deadline_after(seconds_max)
        verdict = self._check.known_verdict(topic)
        while verdict is None:
            verdict = await asyncio.to_thread(self._try_sample, topic, deadline)
            if verdict is None:
                await asyncio.sleep(_RETRY_SECONDS)
        _raise_if_missed(topic, key, verdict)

    def _try_sample(self, topic: str, deadline: float) -> Verdict | None:
        """Return the topic's verdict, or None if the sample has failed before the deadline."""
        if not self._is_on:
            return Verdict()
        try:
            if self._check.known_verdict(topic) is None:
                self._learn_brokers(topic)
            return self._check.verdict(topic)
        except (ConfigError, AuthenticationError, UnsupportedApiError) as error:
            self._is_on = False
            logger.warning(
                "the app cannot check whether its tombstones reach their keys, because only "
                "librdkafka can use this cluster (%s); set 'partitioner' in config to the hash of "
                "the topics' producers",
                type(error).__name__,
            )
            return Verdict()
        except Exception as error:  # includes the errors of the user's `oauth_cb`
            if time.monotonic() < deadline:
                return None
            # The log shows a SendError whole, and the sample has read the topic's keys.
            text = sentence(error) if isinstance(error, OttlaError) else error_message(error)
            raise SendError(
                f"cannot check whether a tombstone reaches its key: {text}; "
                "partition=, or 'partitioner' in the app's config, skips this check",
                KafkaError._TRANSPORT,
            ) from None

    def _learn_brokers(self, topic: str) -> None:
        """Add the brokers that the producer knows, since the bootstrap brokers may be down."""
        if (describe := self._describe()) is not None:
            with suppress(KafkaException):
                brokers = describe(topic).brokers.values()
                addresses = [str(Address(broker.host, broker.port)) for broker in brokers]
                self._settings["bootstrap.servers"] = ",".join([*addresses, self._bootstrap])


@contextmanager
def _connect(settings: Mapping[str, Any]) -> Iterator[Cluster]:
    from ottla.app.codecs.cluster_registry import admin_of, security_of

    with admin_of(settings, security_of(settings)) as admin:
        yield admin.cluster


def _deadline_after(seconds: float | None) -> float:
    return math.inf if seconds is None else time.monotonic() + seconds


def _raise_if_missed(topic: str, key: bytes | None, verdict: Verdict) -> None:
    if (other_hash := verdict.hash_missed_by(key or b"")) is not None:
        raise SendError(
            f"{refusal_text(topic, other_hash)}; pass config={{'partitioner': "
            f"'{other_hash.setting}'}} to App, or send with partition=",
            KafkaError.INVALID_RECORD,
        )
