"""The HTTP route `/metrics`: it checks a scrape's token and limits concurrent scrapes.

The parts of a node register themselves here at startup. page.py renders their metrics.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from importlib import import_module
from typing import Any, Final

from broker.http.metrics.activity import ScrapeHistory
from broker.http.monitoring_access import MonitoringAccess
from broker.http.routes import HttpRequest, HttpResponse
from broker.ports.fair_share import FairShareBudget
lazy from broker.api.network.listener import Server
lazy from broker.http.metrics.broker import broker_families
lazy from broker.http.metrics.controller import controller_families
lazy from broker.http.metrics.disks import disk_families
lazy from broker.http.metrics.families import Family
lazy from broker.http.metrics.load import load_families
lazy from broker.http.metrics.node import certificate_families, node_families
lazy from broker.http.metrics.page import MetricsPage
lazy from broker.http.readiness import Readiness
lazy from broker.server.broker import Broker
lazy from broker.tls.certificates import ReloadingPemValue
lazy from controller.quorum.raft_metadata_log import RaftMetadataLog
lazy from controller.service import ControllerService
lazy from ottla.core.clock import Clock
lazy from ottla.core.health.load import BrokerLoad
lazy from storage.directories.headroom import Headroom
lazy from storage.manager.manager import LogManager
lazy from storage.process.measures import LoopLagMonitor
lazy from storage.work_counts import WorkCounts

type Collector = Callable[[], Iterable[Family | None]]

SCRAPES_PER_ADDRESS_MAX: Final = 16
"""The most concurrent scrapes from one address.

The limit is shared among addresses, so that scrapes leave connections free for health probes.
"""


class MetricsRoute:
    """The route `/metrics` of a node, and the components that it reads.

    The other modules of this package, and prometheus_client, are loaded with the first request. A
    node without monitoring needs neither the time nor the memory for them.

    A component can be added at any time, also after the first request.
    """

    def __init__(self, access: MonitoringAccess | None = None) -> None:
        self._access = access or MonitoringAccess()
        self._scrapes = FairShareBudget(SCRAPES_PER_ADDRESS_MAX)
        self._collectors: list[Collector] = []
        self._modules: list[str] = []
        """The modules that the collectors use."""
        self._disks: list[Callable[[], Iterable[Headroom]]] = []
        self._page: MetricsPage | None = None
        self._lock = asyncio.Lock()
        self._started = time.time()

    async def respond(self, request: HttpRequest) -> HttpResponse:
        """Respond to a scrape, after checking its token and the limit on concurrent scrapes."""
        if self._access.lacks_token:
            return HttpResponse(401, b"this node has an authorizer: set http.metrics.token on it\n")
        if not self._access.may_scrape(request):
            return HttpResponse(401, b"send http.metrics.token as 'Authorization: Bearer TOKEN'\n")
        if not self._scrapes.allows(request.host):
            return HttpResponse(503, b"too many scrapes wait already; try again later\n")
        self._scrapes.add(request.host)
        try:
            async with self._lock:
                if self._page is None:
                    self._page = await asyncio.to_thread(self._import_metrics_page)
            return await self._page.respond(request)
        finally:
            self._scrapes.add(request.host, -1)

    def add_node(self, node_id: int, readiness: Readiness, lag: LoopLagMonitor) -> None:
        def collect() -> Iterable[Family | None]:
            return node_families(node_id, readiness, lag)

        self._collectors.append(collect)

    def add_certificates(self, certificates: Sequence[ReloadingPemValue[Any]]) -> None:
        def collect() -> Iterable[Family | None]:
            return certificate_families(certificates)

        self._collectors.append(collect)

    def add_broker(
        self,
        broker: Broker,
        logs: LogManager,
        server: Server,
        compaction: WorkCounts,
        clock: Clock,
    ) -> None:
        history = ScrapeHistory(clock)
        broker.services.left_out_series = history.active_kinds_left_out
        broker.services.lacks_metrics_token = self._access.lacks_token

        def collect() -> Iterable[Family | None]:
            return broker_families(broker, logs, server, compaction, clock, history)

        self._collectors.append(collect)
        self._modules.append("broker.http.metrics.broker")

    def add_disks(self, headroom: Callable[[], Iterable[Headroom]]) -> None:
        """Add the disks of one role, broker or controller.

        The disks of both roles become series of the same metrics, so only one collector is
        registered.
        """

        def collect() -> Iterable[Family | None]:
            return disk_families([disk for source in self._disks for disk in source()])

        if not self._disks:
            self._collectors.append(collect)
            self._modules.append("broker.http.metrics.disks")
        self._disks.append(headroom)

    def add_load(self, report: Callable[[], BrokerLoad], *, is_open: bool) -> None:
        """Add the broker's CPU load. `is_open` is whether the cluster has no access control."""

        def collect() -> Iterable[Family | None]:
            return load_families(report(), has_token=self._access.has_token, is_open=is_open)

        self._collectors.append(collect)
        self._modules.append("broker.http.metrics.load")

    def add_controller(self, quorum: RaftMetadataLog, service: ControllerService) -> None:
        self._access.cluster_has_acls = lambda: bool(service.image.state.acls)

        def collect() -> Iterable[Family | None]:
            names_topics = self._access.may_metrics_name_topics()
            return controller_families(quorum, service, names_topics=names_topics)

        self._collectors.append(collect)
        self._modules.append("broker.http.metrics.controller")

    def _import_metrics_page(self) -> MetricsPage:
        """Import everything that a page needs. It takes a tenth of a second, so it runs in a
        thread."""
        for name in self._modules:
            import_module(name)
        return MetricsPage(self._collectors, self._started)
