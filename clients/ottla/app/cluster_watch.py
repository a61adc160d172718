"""Notices that another cluster may have replaced the app's cluster at the same address.

A schema id belongs to one cluster, so the app must then forget its ids. The watch sends no request.
It receives two events from every librdkafka client of the app:

- All brokers are down. This comes before any replacement, so a send during the outage waits for the
  registry, and does not wait in the producer with an old id.
- A broker reports another cluster id. librdkafka only logs this.
"""

from __future__ import annotations

import weakref
from collections.abc import Mapping
from typing import Any, Final

from confluent_kafka import KafkaError

from ottla.app.codecs import SchemaRegistry

_CLUSTER_ID_FACILITY: Final = "CLUSTERID"


class ClusterWatch:
    """Stands in for the `logger` and the `error_cb` of `settings`, and passes all events on."""

    def __init__(self, registry: SchemaRegistry, settings: Mapping[str, Any]) -> None:
        self.replacements = 0
        """How often a client has reported another cluster id."""
        # The registry refers to its app, which the clients must not keep alive.
        self._registry = weakref.ref(registry)
        self._logger = settings["logger"]
        self._error_callback = settings.get("error_cb")

    def log(self, level: int, template: str, *arguments: object) -> None:
        """Receive a log entry of librdkafka. The first argument names the entry's facility."""
        if arguments[:1] == (_CLUSTER_ID_FACILITY,) and "different" in str(arguments[-1]):
            self._forget_ids()
            self.replacements += 1
        self._logger.log(level, template, *arguments)

    def on_error(self, error: KafkaError) -> None:
        if error.code() == KafkaError._ALL_BROKERS_DOWN:
            self._forget_ids()
        if self._error_callback is not None:
            self._error_callback(error)

    def _forget_ids(self) -> None:
        if (registry := self._registry()) is not None:
            registry.forget()
