"""The clients that run all year: the loads of the other campaigns, at a low rate."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise

from tests.chaos import bank
from tests.chaos.checker import check_group
from tests.chaos.churn import TopicChurn
from tests.chaos.clients import PacedProducer, Reader, campaign_settings
from tests.chaos.group import READER, Group
from tests.chaos.secure import add_user
from tests.chaos.shares.checker import check_shares, progress
from tests.chaos.shares.load import SHARE_GROUP, ShareLoad
from tests.chaos.year.cluster import DAY_MS, SECONDS_MAX, STEP_DAYS_MAX, AgeingCluster
from tests.chaos.year.model import (
    EXPIRING,
    LOCAL,
    PROFILES,
    RETENTION_DAYS,
    TIERED,
    Model,
    Promised,
    Reading,
)
from tests.chaos.year.reading import retry

RECORDS_PER_SECOND = 1
"""For each partition. The campaign tests age, and must run beside other work."""
TRANSFERS_PER_SECOND = 0.4
TELLER_SLOWNESS = 8
_TIERED = {
    "remote.storage.enable": "true",
    "retention.ms": -1,
    "local.retention.ms": (STEP_DAYS_MAX + 1) * DAY_MS,
}
_COMPACTED = {"cleanup.policy": "compact"}
TOPICS = {
    TIERED: (2, {**_TIERED, "index.interval.bytes": 256}),
    LOCAL: (1, {"retention.ms": -1, "segment.ms": 1_000 * DAY_MS, "index.interval.bytes": 256}),
    EXPIRING: (1, {**_TIERED, "retention.ms": RETENTION_DAYS * DAY_MS}),
    PROFILES[0]: (
        1,
        {**_COMPACTED, "max.compaction.lag.ms": DAY_MS, "ottla.value.schema.validation": "id"},
    ),
    "transfers": (1, _TIERED),
    "debits": (bank.PARTITIONS, _TIERED),
    "credits": (bank.PARTITIONS, _TIERED),
    "balances": (bank.PARTITIONS, {**_COMPACTED, "segment.ms": 30 * DAY_MS}),
}
"""The number of partitions and the settings."""
PLACES = [(name, index) for name, (count, _) in TOPICS.items() for index in range(count)]
_PATIENT = {"socket.timeout.ms": 60_000}
"""With short time-outs, new logins would keep a busy machine busy."""
_PRODUCER = {**_PATIENT, "message.timeout.ms": 0, "request.timeout.ms": 30_000}
_MEMBER = {"group.protocol": "consumer", "fetch.wait.max.ms": 2_000}
_STEADY_READER = "reader"


class Load:
    def __init__(self, cluster: AgeingCluster, model: Model, seed: int) -> None:
        add_user(cluster.admin_config)
        for name, (count, settings) in TOPICS.items():
            cluster.admin.create_topic(
                name, count, configs={k: str(v) for k, v in settings.items()}
            )
        self._cluster = cluster
        self._model = model
        self._followed = {name: model.topics[name] for name in (TIERED, LOCAL)}
        bootstrap, connect = cluster.bootstrap, {**cluster.client_config, **_PATIENT}
        access = {"connect": connect, "security": cluster.security}
        self._producers = [
            PacedProducer(
                {**campaign_settings(connect, topic), **_PRODUCER},
                topic,
                per_second=RECORDS_PER_SECOND * topic.partitions,
                keys=topic.partitions,
                key_is_partition=True,
            )
            for topic in model.topics.values()
        ]
        self._reader = Reader(_STEADY_READER, connect, self._followed, fetch_wait_ms=2_000)
        self._group = Group(
            bootstrap, self._followed, 2, protocol=_MEMBER, pause_seconds=3.0, **access
        )
        self._churn = TopicChurn(bootstrap, seed, pause_seconds_max=20.0, **access)
        log = cluster.directory / "workers.log"
        self.shares = ShareLoad(
            bootstrap, model.topics[TIERED], log=log, workers=2, mishap_seconds=45.0, **access
        )
        self._is_stopped = threading.Event()
        orders = (cluster, 10**9, self._is_stopped, TRANSFERS_PER_SECOND)
        self._bank = [
            threading.Thread(target=bank.order, args=orders, daemon=True),
            threading.Thread(
                target=bank.teller, args=(cluster, self._is_stopped, TELLER_SLOWNESS), daemon=True
            ),
        ]
        self._stops = contextlib.ExitStack()

    def start(self) -> None:
        for client, stop in (
            *((producer, producer.abandon) for producer in self._producers),
            *((thread, self._is_stopped.set) for thread in self._bank),
            (self._reader, self._reader.finish),
            (self._group, self._group.stop),
            (self._churn, self._churn.stop),
            (self.shares, self.shares.close),
        ):
            client.start()
            self._stops.callback(stop)

    def finish_writing(self) -> None:
        self._is_stopped.set()
        for producer in self._producers:
            producer.finish()
        self._churn.finish()
        for thread in self._bank:
            thread.join(SECONDS_MAX)
            assert not thread.is_alive(), f"{thread.name} does not end"

    def close(self) -> None:
        self._stops.close()

    def promised(self) -> Promised:
        acks = {name: len(topic.acks) for name, topic in self._model.topics.items()}
        return Promised(acks, retry(lambda: bank.done(self._cluster.admin)))

    def watch_producers(self) -> Callable[[], list[str]]:
        """Return a function that names the topics without a new acknowledged record."""
        marks = dict(zip(self._model.topics, [one.mark() for one in self._producers], strict=True))
        return lambda: [name for name, is_written in marks.items() if not is_written()]

    def watch_consumers(self) -> Callable[[], list[str]]:
        """Return a function that names the groups that have finished nothing since this call."""
        since, transfers = time.monotonic(), self.promised().transfers

        def idle() -> list[str]:
            is_idle = {
                "the teller": self.promised().transfers <= transfers,
                "the group": max(self._commit_times(), default=0.0) < since,
                "the share group": self.shares.idle_partitions(since),
            }
            return [name for name in is_idle if is_idle[name]]

        return idle

    def readers_behind(self, reading: Reading) -> list[str]:
        return [
            f"{reader} in {name}-{index}"
            for name, topic in self._followed.items()
            for index in range(topic.partitions)
            for reader in (_STEADY_READER, READER)
            for last in reading.records[name, index][-1:]
            if max(topic.reads[reader, index].offsets, default=-1) < last.offset
        ]

    def check_groups(self, reading: Reading) -> list[str]:
        """Judge the group's commits, and the records that the share group has finished."""
        retry(self._group.ask)
        with self._group.history.lock:
            violations = check_group(self._group.history)
        starts = share_starts(self._cluster)
        jobs = self.shares.jobs(reading.numbered(TIERED))
        jobs = {(index, n): job for (index, n), job in jobs.items() if n < starts.get(index, 0)}
        deliveries = [one for one in self.shares.history.deliveries if one.position in jobs]
        retry(self.shares.observe_leaders)
        history = self.shares.history
        finished = replace(history, deliveries=deliveries, kills=history.kills.copy())
        return [*map(str, violations + check_shares(finished, jobs)[1])]

    def longest_gaps(self) -> dict[str, tuple[float, float]]:
        """For each kind of client: the most seconds without a success, and when they began."""
        series = {
            "producers": [topic.acks.times for topic in self._model.topics.values()],
            "group": [self._commit_times()],
            "share group": progress(self.shares.history).values(),
        }
        return {
            name: max(((b - a, a) for times in each for a, b in pairwise(times)), default=(0, 0))
            for name, each in series.items()
        }

    def _commit_times(self) -> list[float]:
        return [one.at for one in self._group.history.commits if one.is_acknowledged]


def share_starts(cluster: AgeingCluster) -> dict[int, int]:
    offsets = retry(lambda: cluster.admin.share_offsets(SHARE_GROUP))
    return {index: one.start_offset or 0 for (_, index), one in offsets.items()}
