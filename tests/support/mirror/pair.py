"""Two Ottla clusters: the source of a mirror and its target.

The fixture `mirror_pair` has one node on each side, and a module shares it. Tests stay apart by
their own topics (`pair.source.fresh_topic()`) and their own names of links.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.shell import Ended, User
from tests.support.mirror.observer import Observer, assert_same_records, wait_copied


class Side(Cluster):
    """A cluster with the clients of its administrator."""

    @property
    def observer(self) -> Observer:
        return Observer(self.client_config)

    def admin(self) -> Admin:
        return Admin(self.bootstrap, security=self.security)

    def ottla(self, *arguments: str, stdin: str = "", code: int | None = None) -> Ended:
        """Run a command against this cluster."""
        user = User(self.directory.parent)
        user.environment |= {"OTTLA_DATA": str(self.directory), "COLUMNS": "200"}
        return user.ottla(*arguments, stdin=stdin, code=code)

    def well(self, *arguments: str, stdin: str = "") -> Ended:
        """Run a command that must succeed."""
        return self.ottla(*arguments, stdin=stdin, code=0)


class Pair:
    def __init__(self, source: Side, target: Side) -> None:
        self.source = source
        self.target = target

    def reversed(self) -> Pair:
        return Pair(self.target, self.source)

    def create(self, link: str, *options: str) -> Ended:
        return self.target.well("mirror", "create", link, "--from", self.source.bootstrap, *options)

    def wait_copied(self, *topics: str) -> None:
        wait_copied(self.source.observer, self.target.observer, *topics)

    def assert_equal(self, *topics: str) -> None:
        """Wait for the copy, and compare every record."""
        self.wait_copied(*topics)
        assert_same_records(self.source.observer, self.target.observer, *topics)


@contextlib.contextmanager
def two_clusters(sources: int = 1, targets: int = 1, **options: Any) -> Iterator[Pair]:
    """Clusters with so many nodes. Both receive the `options` of `Cluster`."""
    with Side(sources, **options) as source, Side(targets, **options) as target:
        yield Pair(source, target)
