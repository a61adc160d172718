"""Notices that another cluster may have replaced the app's cluster at the same address.

A schema id belongs to one cluster, so the app must then forget its ids, and withdraw the records
that wait in its producers with such an id. The watch receives two events from every librdkafka
client of the app:

- All brokers are down. This comes before any replacement, so a send during the outage waits for the
  registry, and does not wait in the producer with an old id.
- A broker reports another cluster id. librdkafka only logs this.

Neither event suffices for a record that already waits. A producer writes as soon as it reconnects,
before it reads the cluster id. A record that is withdrawn at each outage could be stored twice when
the same cluster returns. So while such a record waits, the watch *probes*: it asks for the cluster
id far more often than the producer reconnects.
"""

from __future__ import annotations

import re
import threading
import time
import weakref
from collections.abc import Mapping
from typing import Any, Final

from confluent_kafka import KafkaError

from ottla.app.codecs import SchemaRegistry
from ottla.client.errors import ConnectionLostError, NoClusterError
from ottla.core.errors import ConfigError

PROBE_SECONDS: Final = 0.01
"""The pause between two probes, and how often a producer with waiting records reads the result."""
STALE_ID_REASON: Final = (
    "another cluster replaced the app's cluster, and a waiting record has a schema id of the "
    "earlier cluster"
)
_REFUSED_PROBE_SECONDS: Final = 1.0
"""The pause after a probe that failed for another reason than an outage, such as its login."""
_CLUSTER_ID_FACILITY: Final = "CLUSTERID"
_NEW_CLUSTER_ID_PATTERN: Final = re.compile(r'different ClusterId "([^"]*)"')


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
        self._outages = 0
        # The value of `_outages` when the latest successful probe began.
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

    def probe_if_in_doubt(self) -> bool:
        """Start a probe in the background if none has succeeded since the last outage.

        Returns whether the cluster's identity is in doubt.
        """
        if self._probed_outages == self._outages:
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
            self._outages += 1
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
        elif self._probed_outages != self._outages:
            self._probe()

    def _probe_once(self) -> None:
        try:
            self._probe()
        finally:
            self._probing.release()

    def _probe(self) -> None:
        """Ask a broker for the cluster id. This blocks."""
        from ottla.app.codecs.cluster_registry import cluster_id_of

        outages = self._outages
        try:
            cluster_id = cluster_id_of(self._settings)
        except ConfigError:  # only librdkafka can log in, so its log is the only source
            cluster_id = None
        except Exception as error:  # includes the errors of the user's `oauth_cb`
            is_unreachable = isinstance(error, NoClusterError | ConnectionLostError)
            time.sleep(PROBE_SECONDS if is_unreachable else _REFUSED_PROBE_SECONDS)
            return
        if cluster_id is not None:
            self._cluster_id = self._cluster_id or cluster_id
            self._on_other_cluster(cluster_id)
        self._probed_outages = outages

    def _on_other_cluster(self, cluster_id: str) -> None:
        """Count a replacement, unless the probe or another client has reported this id already."""
        if cluster_id != self._cluster_id:
            self._cluster_id = cluster_id
            self.replacements += 1
            self._forget_ids()

    def _forget_ids(self) -> None:
        if (registry := self._registry()) is not None:
            registry.forget()
