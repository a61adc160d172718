"""Notices that another cluster may have replaced the app's cluster at the same address.

A schema id belongs to one cluster, so the app must then forget its ids, and withdraw the records
that wait in its producers with such an id. The watch receives two events from every librdkafka
client of the app:

- All brokers are down. This comes before any replacement, so a send during the outage waits for the
  registry, and does not wait in the producer with an old id.
- A broker reports another cluster id. librdkafka only logs this.

A producer writes as soon as it reconnects, before it reads the cluster id. So no record with a
schema id waits in a producer during an outage:

- A producer that loses all brokers withdraws its records (`ProducerOutage`). A send then raises.
- After an outage, such a record enters a producer only once a *probe* has read the cluster id. If
  the cluster is the same, a listener writes its withdrawn answers again.
"""

from __future__ import annotations

import re
import threading
import weakref
from collections.abc import Mapping
from typing import Any, Final

from confluent_kafka import KafkaError, Producer

from ottla.app.codecs import SchemaRegistry
from ottla.client.errors import ConnectionLostError, NoClusterError

WITHDRAWN_REASON: Final = (
    "all brokers are down, and a record with a schema id must not wait for another cluster"
)
STALE_ID_REASON: Final = (
    "another cluster replaced the app's cluster, and a waiting record has a schema id of the "
    "earlier cluster"
)
_PROBE_TIMEOUT_SECONDS: Final = 10.0
_QUICK_PROBE_TIMEOUT_SECONDS: Final = 1.0
_CLUSTER_ID_FACILITY: Final = "CLUSTERID"
_NEW_CLUSTER_ID_PATTERN: Final = re.compile(r'different ClusterId "([^"]*)"')


class ProducerOutage:
    """Stands in for the `error_cb` of one producer, and notices when it loses all brokers.

    The events of the app's other clients do not serve, since an idle client reports them late.
    """

    def __init__(self, settings: Mapping[str, Any]) -> None:
        self._error_callback = settings.get("error_cb")
        self._is_unreported = False

    def on_error(self, error: KafkaError) -> None:
        if error.code() == KafkaError._ALL_BROKERS_DOWN:
            self._is_unreported = True
        if self._error_callback is not None:
            self._error_callback(error)

    def has_occurred(self) -> bool:
        """Return whether the producer has lost all brokers since the previous call."""
        if not self._is_unreported:
            return False
        self._is_unreported = False
        return True


class ClusterWatch:
    """Stands in for the `logger` and the `error_cb` of `settings`, and passes all events on."""

    def __init__(self, registry: SchemaRegistry, settings: Mapping[str, Any]) -> None:
        self.replacements = 0
        """How often the cluster id has changed."""
        # The registry refers to its app, which the clients must not keep alive.
        self._registry = weakref.ref(registry)
        self._settings = dict(settings)
        self._logger = settings["logger"]
        self._error_callback = settings.get("error_cb")
        self._cluster_id: str | None = None
        self.uses_registry = False
        self.outages = 0
        """How often a client has lost all brokers."""
        # The value of `outages` when the latest successful probe began.
        self._probed_outages: int | None = None
        self._probing = threading.Lock()
        registry.before_request = self._before_registry_request

    @staticmethod
    def of(settings: Mapping[str, Any]) -> ClusterWatch | None:
        """Return the watch that receives the events of a client with these settings, if any."""
        return watch if isinstance(watch := settings.get("logger"), ClusterWatch) else None

    def may_have_id(self, value: bytes | None) -> bool:
        """Return whether an encoded value may begin with a schema id from the app's registry."""
        return self.uses_registry and value is not None and value[:1] == b"\0"

    def awaits_cluster(self) -> bool:
        """Return whether records with schema ids must wait for a probe, and start that probe."""
        return self.outages > 0 and self.probe_if_in_doubt()

    def reaches_same_cluster(self) -> bool:
        """Return whether the known cluster responds right now. This blocks.

        librdkafka also reports an outage if only one address of a host refuses it, such as ::1.
        """
        replacements = self.replacements
        return self._probe(is_quick=True) and replacements == self.replacements

    def probe_if_in_doubt(self) -> bool:
        """Start a probe in the background if none has succeeded since the last outage.

        Returns whether the cluster's identity is in doubt.
        """
        if self._probed_outages == self.outages:
            return False
        if self._probing.acquire(blocking=False):
            try:
                threading.Thread(target=self._probe_once, name="ottla-probe", daemon=True).start()
            except RuntimeError:  # Python starts no thread at exit
                self._probing.release()
        return True

    def log(self, level: int, template: str, *arguments: object) -> None:
        """Receive a log entry of librdkafka. The first argument names the entry's facility."""
        if arguments[:1] == (_CLUSTER_ID_FACILITY,) and (
            match := _NEW_CLUSTER_ID_PATTERN.search(str(arguments[-1]))
        ):
            self._on_other_cluster(match[1])
        self._logger.log(level, template, *arguments)

    def on_error(self, error: KafkaError) -> None:
        if error.code() == KafkaError._ALL_BROKERS_DOWN:
            self.outages += 1
            self._forget_ids()
        if self._error_callback is not None:
            self._error_callback(error)

    def _before_registry_request(self, is_of_cluster: bool) -> None:
        """Learn to which cluster the response belongs.

        A registry with a URL of its own does not wait for the cluster.
        """
        self.uses_registry = True
        if not is_of_cluster:
            self.probe_if_in_doubt()
        elif self._probed_outages != self.outages:
            # Requests that waited for the cluster would register their schemas in any order.
            self._probe(is_quick=True)

    def _probe_once(self) -> None:
        try:
            self._probe()
        finally:
            self._probing.release()

    def _probe(self, *, is_quick: bool = False) -> bool:
        """Ask a broker for the cluster id, and return whether one has responded. This blocks."""
        from ottla.app.codecs.cluster_registry import cluster_id_of

        outages = self.outages
        try:
            cluster_id = cluster_id_of(self._settings)
        except Exception as error:  # an outage, or a login that only librdkafka supports
            if is_quick and isinstance(error, NoClusterError | ConnectionLostError):
                return False
            seconds = _QUICK_PROBE_TIMEOUT_SECONDS if is_quick else _PROBE_TIMEOUT_SECONDS
            try:
                cluster_id = Producer(self._settings).cluster_id(timeout=seconds)
            except Exception:  # includes the errors of the user's `oauth_cb`
                return False
        if cluster_id is not None:
            self._cluster_id = self._cluster_id or cluster_id
            self._on_other_cluster(cluster_id)
        self._probed_outages = outages
        return True

    def _on_other_cluster(self, cluster_id: str) -> None:
        """Count a replacement, unless the probe or another client has reported this id already."""
        if cluster_id != self._cluster_id:
            self._cluster_id = cluster_id
            self.replacements += 1
            self._forget_ids()

    def _forget_ids(self) -> None:
        if (registry := self._registry()) is not None:
            registry.forget()
