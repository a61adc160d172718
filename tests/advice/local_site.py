"""The cluster of a case as a local cluster, which has other remedies and clocks that can move."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from ottla.testing import Cluster
from tests.advice.real_site import RealSite
from tests.support.cluster.shell import Ended, run_in_child
from tests.support.plugins.fast_clusters import INTERNAL_TOPICS, LONG_LEASE


class LocalSite(RealSite):
    """The commands find the cluster in the folder `.ottla`, as those of a developer do."""

    cluster: Cluster

    @contextlib.contextmanager
    def started(self) -> Iterator[None]:
        settings = {**INTERNAL_TOPICS, **LONG_LEASE, **self.setup.settings}
        cluster = Cluster(
            self.setup.brokers, directory=self.directory / ".ottla", settings=settings
        )
        with self.cleanup, cluster as self.cluster:
            self.prepare()
            yield

    def folder(self, node_id: int) -> Path:
        return self.directory / ".ottla" / f"node-{node_id}"

    def log_directory(self, node_id: int, disk: int = 1) -> Path:
        return self.folder(node_id) / "log"

    @property
    def bootstrap(self) -> str:
        return self.cluster.bootstrap

    def running(self) -> set[int]:
        return {*self.cluster.running}

    def start(self, node_id: int, *flags: str) -> None:
        self.cluster.start(node_id, wait=False)

    def stop(self, node_id: int) -> None:
        self.cluster.stop(node_id)

    def kill(self, node_id: int) -> None:
        self.cluster.kill(node_id)

    def ottla(self, *words: str | int, code: int | None = 0) -> Ended:
        return run_in_child(*map(str, words), folder=self.directory, code=code)
