"""Runs cells on one cluster: several at a time, then one by one those that break it."""

from __future__ import annotations

import functools
import itertools
import sys
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

from ottla.testing import Cluster
from tests.conformance.compatibility import shares
from tests.conformance.compatibility.cell import Verdict, run_cell
from tests.conformance.compatibility.evidence import missing_evidence
from tests.conformance.compatibility.gap_clusters import GapTopic, gap_topics, read_gap_topics
from tests.conformance.compatibility.outcomes import Cell, Key, Known, Outcome, cell_of
from tests.conformance.compatibility.program import ROOT, BuiltClient
from tests.conformance.compatibility.rolling_restart import compare_with_kafka
from tests.conformance.compatibility.scenarios import ALONE, SCHEMAS, SECURE, SHARES
from tests.conformance.compatibility.scene import Scene
from tests.conformance.compatibility.secure_cluster import SecureCluster

AT_ONCE = 3
"""Programs that run side by side: they wait more than they compute."""


def open_cluster() -> Cluster:
    """Three brokers; a topic that is gone does not come again because some client asks for it."""
    return Cluster(brokers=3, settings={"auto.create.topics.enable": False, **shares.SETTINGS})


class TableRun:
    """The cells of some clients; each future gives its Cell, or what broke the harness.

    A context manager. It starts the clusters that the cells need: the open one, the secure one, and
    those with gaps. Left early, cells that were not begun are given up.
    """

    _open: Cluster
    _secure: SecureCluster
    _gap_topics: list[GapTopic]

    def __init__(
        self,
        clients: Mapping[str, BuiltClient],
        keys: Iterable[Key],
        known: Mapping[Key, Known],
        told: Callable[[Cell], None] = lambda cell: None,
    ) -> None:
        self._clients = clients
        self._known = known
        self._told = told
        self._numbers = itertools.count(1)
        self._given_up = threading.Event()
        self.cells: dict[Key, Future[Cell]] = {key: Future() for key in keys}
        self._thread = threading.Thread(target=self._run)
        self._clusters = ExitStack()

    def __enter__(self) -> TableRun:
        scenarios = {scenario for _, scenario in self.cells}
        with ExitStack() as clusters:
            if "gaps" in scenarios:
                self._gap_topics = clusters.enter_context(gap_topics())
            if not scenarios.issubset({*SECURE, "gaps", "rolling-restart"}):
                self._open = clusters.enter_context(open_cluster())
            if not scenarios.isdisjoint(SECURE):
                self._secure = clusters.enter_context(SecureCluster())
            self._clusters = clusters.pop_all()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._given_up.set()
        self._thread.join()
        self._clusters.close()

    def _run(self) -> None:
        last = [key for key in self.cells if key[1] in (*ALONE, "rolling-restart")]
        together = [key for key in self.cells if key not in last]
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(self._run_one, together))
        for key in last:
            self._run_one(key)

    @functools.cached_property
    def _rolling_restart(self) -> dict[str, Verdict]:
        """The verdict of each client. All of them share one restart of Ottla and one of Kafka."""
        names = [client for client, scenario in self.cells if scenario == "rolling-restart"]
        return compare_with_kafka({name: self._clients[name] for name in names})

    def _run_one(self, key: Key) -> None:
        future = self.cells[key]
        if self._given_up.is_set():
            future.cancel()
            return
        try:
            cell = self._cell(key)
        except Exception as error:
            future.set_exception(error)
        else:
            self._told(cell)
            future.set_result(cell)

    def _cell(self, key: Key) -> Cell:
        client, scenario = key
        built = self._clients[client]
        if reason := built.program.not_offered.get(scenario):
            return Cell(client, scenario, Outcome.NOT_OFFERED, reason=reason)
        if scenario == "rolling-restart":
            return cell_of(key, self._rolling_restart[client], self._known)
        # A number: clients' names may be longer than a topic's may be with what they add.
        prefix = f"c{next(self._numbers)}-{scenario}"
        if scenario == "gaps":
            return cell_of(key, read_gap_topics(built, self._gap_topics, prefix), self._known)
        is_secure = scenario in SECURE
        cluster = self._secure.cluster if is_secure else self._open
        variables = self._secure.admit(prefix) if is_secure else {}
        if scenario in SCHEMAS:
            urls = (f"http://{cluster.http_address(node_id)}" for node_id in cluster.node_ids)
            variables = {"SCHEMA_REGISTRY_URLS": ",".join(urls)}
        scene = Scene(cluster, prefix, may_kill=scenario in ALONE)
        command = command_of(built, scenario, cluster.bootstrap, prefix)
        try:
            verdict = run_cell(command, built.folder, scene, variables=variables)
            if verdict.passed and (lack := missing_evidence(scenario, scene)):
                verdict = Verdict(False, lack, verdict.seconds, verdict.numbers, verdict.errors)
        finally:
            if scenario in ALONE:
                scene.recover()
            scene.clean()
        return cell_of(key, verdict, self._known)


def command_of(built: BuiltClient, scenario: str, bootstrap: str, prefix: str) -> list[str]:
    """The command of the process that prints the verdict of a cell."""
    if scenario not in SHARES:
        return built.command(scenario, bootstrap, prefix)
    director = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", shares.__name__]
    return [*director, scenario, bootstrap, prefix, *built.command("shares", bootstrap, prefix)]


def in_order(clients: Sequence[str], scenarios: Sequence[str]) -> list[Key]:
    """Every cell, scenario by scenario: programs of one make do not all start at once."""
    return [(client, scenario) for scenario in scenarios for client in clients]
