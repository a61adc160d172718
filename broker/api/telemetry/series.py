"""Converts the metrics that clients push (KIP-714) to Prometheus series, and limits their number.

A *family* is all series of one metric name. This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from broker.api.telemetry.otlp import DataPoint
from ottla.core.identifiers import Uuid

SERIES_MAX: Final = 10_000
CLIENT_SERIES_MAX: Final = 500
CLIENTS_MAX: Final = 1_000
"""How many clients can have series."""
_KAFKA_PREFIX: Final = "org_apache_kafka_"
_INVALID_CHARACTERS: Final = re.compile(r"[^a-zA-Z0-9_]")
_TOTAL_SUFFIXES: Final = re.compile(r"(_total)+$")

Labels: TypeAlias = tuple[tuple[str, str], ...]
"""The labels of a series, as sorted pairs of name and value."""
_Key: TypeAlias = tuple[str, Labels]  # of a series: its family's name, its labels


@dataclass(slots=True)
class ClientMetricFamily:
    """The series of one metric, of all clients."""

    is_counter: bool
    values: dict[Labels, float] = field(default_factory=dict)


@dataclass(slots=True)
class _Client:
    info: Labels
    keys: set[_Key] = field(default_factory=set)
    sums: set[_Key] = field(default_factory=set)
    """The keys of delta metrics, whose pushed values are added up.

    If a push omits such a key, the series is kept, because its value has not changed.
    """


class ClientSeriesStore:
    """The latest series of each client.

    Names are converted as by an OpenTelemetry collector, with underscores instead of dots:
    `org.apache.kafka.producer.node.request.latency.max` is org_apache_kafka_producer_node_request_…
    Names that do not begin with `org.apache.kafka.` get the prefix `client_`, so that none looks
    like a metric of the node. Each series has the client's id and instance id, and the attributes
    of its point.

    A push replaces the client's earlier values. Values that are differences are added up.
    """

    def __init__(self) -> None:
        self.left_out = 0
        """How many series and clients were left out because of a limit, since the start."""
        self._families: dict[str, ClientMetricFamily] = {}
        self._clients: dict[Uuid, _Client] = {}
        self._count = 0

    @property
    def clients(self) -> int:
        return len(self._clients)

    def __len__(self) -> int:
        return self._count

    def put(
        self,
        instance_id: Uuid,
        identity: Mapping[str, str],
        info: Mapping[str, str],
        points: Iterable[DataPoint],
    ) -> None:
        """Apply a push of one client.

        All its series have the labels `identity`. The labels `info` appear only once, in the
        description of the client.
        """
        client = self._clients.get(instance_id)
        if client is None:
            if len(self._clients) >= CLIENTS_MAX:
                self.left_out += 1
                return
            client = self._clients[instance_id] = _Client(())
        client.info = _labels(info.items(), identity)
        updated: set[_Key] = set()
        for point in points:
            key = _family_name(point.name), _labels(point.attributes, identity)
            if key in updated:
                continue
            if self._maybe_put(client, key, point):
                updated.add(key)
                if point.is_delta:
                    client.sums.add(key)
        self._remove(client, client.keys - client.sums - updated)

    def remove(self, instance_id: Uuid) -> None:
        """Remove a client and its series."""
        client = self._clients.pop(instance_id, None)
        if client is not None:
            self._remove(client, set(client.keys))

    def client_infos(self) -> list[Labels]:
        """Return the labels that describe each client with series."""
        return [client.info for client in self._clients.values()]

    def families(self) -> list[tuple[str, ClientMetricFamily]]:
        """Return each family with its name, which has no `_total`."""
        return [*self._families.items()]

    def _maybe_put(self, client: _Client, key: _Key, point: DataPoint) -> bool:
        """Store the point's value. Returns False if a limit or a conflicting type prevents it."""
        name, labels = key
        family = self._families.get(name)
        if family is not None and family.is_counter != point.is_counter:
            self.left_out += 1  # The family already exists with the other type (counter or gauge).
            return False
        if key not in client.keys:
            if self._count >= SERIES_MAX or len(client.keys) >= CLIENT_SERIES_MAX:
                self.left_out += 1
                return False
            if family is None:
                family = self._families[name] = ClientMetricFamily(point.is_counter)
            client.keys.add(key)
            self._count += 1
            family.values[labels] = point.value
            return True
        assert family is not None
        family.values[labels] = point.value + (family.values[labels] if point.is_delta else 0)
        return True

    def _remove(self, client: _Client, keys: set[_Key]) -> None:
        for name, labels in keys:
            family = self._families[name]
            del family.values[labels]
            if not family.values:
                del self._families[name]
        client.keys -= keys
        client.sums -= keys
        self._count -= len(keys)


def _family_name(name: str) -> str:
    """Return the family's name without `_total`, which is later added to a counter's samples."""
    family_name = _TOTAL_SUFFIXES.sub("", _INVALID_CHARACTERS.sub("_", name))
    return family_name if family_name.startswith(_KAFKA_PREFIX) else f"client_{family_name}"


def _labels(sent: Iterable[tuple[str, str]], identity: Mapping[str, str]) -> Labels:
    """Return the labels of a series. The labels in `identity` override those that were `sent`."""
    values_by_label: dict[str, str] = {}
    for name, value in sent:
        label = _INVALID_CHARACTERS.sub("_", name).lstrip("_")
        if not label or label[0].isdigit():
            label = f"label_{label}"
        # With Prometheus's `honor_labels`, these labels would override those of the scraped node.
        elif label in ("job", "instance"):
            label = f"exported_{label}"
        values_by_label[label] = value
    return tuple(sorted({**values_by_label, **identity}.items()))
