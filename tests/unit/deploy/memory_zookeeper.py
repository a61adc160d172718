"""A ZooKeeper in memory and on virtual time, with the calls of kazoo that a broker uses."""

import contextlib
import itertools
import json
from functools import partial
from types import SimpleNamespace

from kazoo.exceptions import BadVersionError, ConnectionLoss
from ottla_server.container import zookeeper


class _WatchEnded(Exception):
    pass


class MemoryZooKeeper:
    def __init__(self, monkeypatch):
        self.values, self.seconds = {"/ottla": b""}, 0.0
        self._version, self._is_up, self._numbers = 0, True, itertools.count()
        self._events, self._watcher = [], None
        clock = SimpleNamespace(monotonic=lambda: 1 + self.seconds, sleep=self._sleep)
        monkeypatch.setattr(zookeeper, "time", clock)
        monkeypatch.setattr(zookeeper, "threading", SimpleNamespace(Thread=self._thread))
        monkeypatch.setattr(zookeeper, "accepts_connections", lambda _: self._is_up)
        monkeypatch.setattr("kazoo.client.KazooClient", lambda *_: self._client())

    def run(self, member):
        """Register another broker, as a release that records no cluster does."""
        self._create("/ottla/broker-", member.encode())

    def wait_empty(self, node_id):
        return self._create("/ottla-empty/broker-", json.dumps(node_id).encode())

    def stop_brokers(self):
        self.values = {"/ottla": self.values["/ottla"]}

    def stop(self):
        self._is_up = False

    def lose_data(self):
        self.values = {"/ottla": b""}

    def after(self, seconds, event):
        self._events.append((self.seconds + seconds, event))

    def watch(self, seconds):
        """Run the background thread of the broker that has started last."""

        def end():
            raise _WatchEnded

        self.after(seconds, end)
        with contextlib.suppress(_WatchEnded):
            self._watcher()

    def children(self, folder):
        return [path.rpartition("/")[2] for path in self.values if path.startswith(f"{folder}/")]

    def _sleep(self, seconds):
        self.seconds += seconds
        for due in [event for event in self._events if event[0] <= self.seconds]:
            self._events.remove(due)
            due[1]()

    def _thread(self, target, args, daemon):
        self._watcher = partial(target, *args)
        return SimpleNamespace(start=lambda: None)

    def _client(self):
        return SimpleNamespace(
            start=lambda _: None,
            ensure_path_async=self._call(lambda path: self.values.setdefault(path, b"")),
            exists_async=self._call(lambda path: path in self.values),
            get_async=self._call(
                lambda path: (self.values[path], SimpleNamespace(version=self._version))
            ),
            get_children_async=self._call(self.children),
            set_async=self._call(self._set),
            create_async=self._call(self._create),
            transaction=self._transaction,
        )

    def _call(self, function):
        def call(*args, **kwargs):
            if not self._is_up:
                raise ConnectionLoss
            result = function(*args, **kwargs)
            return SimpleNamespace(get=lambda timeout: result)

        return call

    def _transaction(self):
        steps = []

        def later(function):
            return lambda *args, **kwargs: steps.append(partial(function, *args, **kwargs))

        return SimpleNamespace(
            set_data=later(self._set),
            create=later(self._create),
            delete=later(self.values.pop),
            commit_async=self._call(lambda: [step() for step in steps]),
        )

    def _set(self, path, value, version=None):
        if version not in (None, self._version):
            raise BadVersionError
        self.values[path] = value
        self._version += path == "/ottla"

    def _create(self, prefix, value, **flags):
        path = f"{prefix}{next(self._numbers)}"
        self.values[path] = value
        return path
