"""What access control costs: the same small requests, with and without an authorizer, in turn."""

from __future__ import annotations

import os
import time

from ottla.client import Admin
from ottla.core.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.record.build import build_batch
from ottla.testing import Cluster
from tests.benchmark.measure import Brokers, Measure
from tests.benchmark.requests import produce_request
from tests.benchmark.small import Connection, drive
from tests.support.cluster.topics import create_topic

TOPIC = "small"
CONNECTIONS = 3
OTHER_ENTRIES = 1_000
_SECONDS = 3.0
_AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "allow.everyone.if.no.acl.found": True,
}


def access(measures: list[Measure], tries: int) -> None:
    """Two brokers side by side; each try sends to one and then to the other."""
    plain = Measure("CPU of a request of 100 B, no authorizer", "µs", True)
    checked = Measure(f"the same with {OTHER_ENTRIES:,} access control entries", "µs", True)
    ratio = Measure("difference of a pair", "%", True, "2 %")
    with Cluster(brokers=1) as open_cluster, Cluster(brokers=1, settings=_AUTHORIZER) as secured:
        runs = {plain: _prepared(open_cluster), checked: _prepared(secured)}
        _add_entries(secured)
        for number in range(tries + 1):
            # The order changes, so that a machine that slows down favours neither.
            for measure in (plain, checked) if number % 2 else (checked, plain):
                brokers, connections = runs[measure]
                cpu, began = brokers.cpu_seconds(), time.monotonic()
                count = len(drive(connections, _SECONDS))
                if number:  # the first warms up
                    used = brokers.cpu_seconds() - cpu
                    measure.values.append(1e6 * used / count)
                    measure.cpu_seconds.append(used)
                assert time.monotonic() > began
            if number:
                ratio.values.append(100 * (checked.values[-1] / plain.values[-1] - 1))
    measures += [plain, checked, ratio]


def _prepared(cluster: Cluster) -> tuple[Brokers, list[Connection]]:
    create_topic(cluster.bootstrap, TOPIC, 1, 1)
    batch = bytes(build_batch([(None, os.urandom(100), (), 1_700_000_000_000)]))
    request = bytes(produce_request(TOPIC, 0, 1, batch))
    host, _, port = cluster.bootstrap.partition(":")
    return Brokers(cluster), [Connection((host, int(port)), request) for _ in range(CONNECTIONS)]


def _add_entries(cluster: Cluster) -> None:
    def entry(name: str, principal: str) -> Acl:
        resource = (ResourceType.TOPIC, PatternType.LITERAL, name, principal, "*")
        return Acl(*resource, Operation.WRITE, AclPermission.ALLOW)

    with Admin(cluster.bootstrap) as admin:
        admin.create_acls([entry(TOPIC, "User:ANONYMOUS")])
        admin.create_acls([entry(f"topic-{n}", f"User:{n}") for n in range(OTHER_ENTRIES)])
