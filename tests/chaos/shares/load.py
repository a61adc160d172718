"""The share group of a campaign: workers of confluent-kafka, each in a process of its own.

Workers accept most records, release some once and reject a few. Every few seconds one worker has a
mishap while it holds records: it gets SIGKILL and is replaced, or it stalls until its locks expire.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from ottla.client.admin import Admin
from ottla.client.security import Security
from ottla.core.errors import OttlaError
from ottla.tools.local.plan import SettingValue
from tests.chaos.availability import Injury, gaps
from tests.chaos.checker import Final, Kind, Violation
from tests.chaos.history import TopicHistory, key_and_number
from tests.chaos.shares.checker import Account, check_shares, progress
from tests.chaos.shares.history import Action, Delivery, Job, Period, Position, ShareHistory
from tests.chaos.shares.workers import Program, Worker, configure_group
from tests.conformance.clients.confluent_kafka import client, shares
from tests.support.waiting import WaitTimeoutError, attempts

SHARE_GROUP = "chaos-workers"
SHARE_TOPIC = "once-3"
WORKERS = 4
LOCK_SECONDS = 5
SESSION_SECONDS = 6
MISHAP_SECONDS = 5.0
WORK_SECONDS = 0.05
DELIVERY_LIMIT = 25
"""High enough that faults alone do not use up a record's deliveries."""
SHARE_SETTINGS: dict[str, SettingValue] = {
    "group.share.min.record.lock.duration.ms": 1_000 * LOCK_SECONDS,
    "group.share.max.delivery.count.limit": DELIVERY_LIMIT,
    # A killed worker keeps its partitions until its session expires.
    "group.share.session.timeout.ms": 1_000 * SESSION_SECONDS,
    "group.share.min.session.timeout.ms": 1_000 * SESSION_SECONDS,
    "group.share.heartbeat.interval.ms": 500,
    "group.share.min.heartbeat.interval.ms": 500,
}
"""Of the brokers."""
_CLIENT = {
    "socket.timeout.ms": 6_000,
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.fast.interval.ms": 50,
}
_PRODUCER_DELAY_SECONDS = 1.0
"""A worker can acquire a record this long before the producer notes its acknowledgement."""


class ShareLoad:
    """Workers reach the cluster with the settings `connect`, and append their errors to `log`."""

    def __init__(
        self,
        bootstrap: str,
        topic: TopicHistory,
        connect: Mapping[str, str],
        log: Path,
        *,
        security: Security | None = None,
        workers: int = WORKERS,
        mishap_seconds: float = MISHAP_SECONDS,
    ) -> None:
        self.history = ShareHistory(topic.name, LOCK_SECONDS, DELIVERY_LIMIT)
        self._bootstrap = bootstrap
        self._security = security
        self._workers = workers
        self._mishap_seconds = mishap_seconds
        self._topic = topic
        self._log = log
        self._variables = {
            **os.environ,
            "PYTHONPATH": str(Path(__file__).parents[3]),
            shares.SETTINGS_VARIABLE: json.dumps({**_CLIENT, **connect}),
        }
        self._programs: list[Program] = []
        self._leader_epochs: dict[int, int] = {}
        self._observed_at = time.monotonic()
        self._mishaps = itertools.cycle(("kill", "stall"))
        self._mishap_at = 0.0
        self._changing = threading.Lock()

    def start(self) -> None:
        configure_group(self._bootstrap, SHARE_GROUP, self.history, security=self._security)
        self.observe_leaders()
        with self._changing:
            for _ in range(self._workers):
                self._start_worker()

    def observe_leaders(self) -> None:
        """Note the partitions whose leader epoch has risen since the last call."""
        asked_at = time.monotonic()
        with Admin(self._bootstrap, security=self._security) as admin:
            partitions = admin.describe_topic(self._topic.name).partitions
        for each in partitions:
            if each.leader_epoch > self._leader_epochs.setdefault(each.index, each.leader_epoch):
                period = Period(self._observed_at, time.monotonic())
                self.history.leader_changes.append((each.index, period))
                self._leader_epochs[each.index] = each.leader_epoch
        self._observed_at = asked_at

    def idle_partitions(self, since: float) -> set[int]:
        """The partitions without a confirmed acknowledgement of a delivery after `since`."""
        self._check_workers()
        recent = itertools.takewhile(lambda d: d.at > since, reversed(self.history.deliveries))
        served = {each.position[0] for each in recent if each.is_confirmed}
        return set(range(self._topic.partitions)) - served

    def drain(self, final: Final, seconds_max: float) -> str | None:
        """Wait until the group's start offsets reach the end of the topic, or return why not."""
        self._end_mishaps()
        ends = {index: records[-1][0] + 1 for index, records in final.items() if records}
        with Admin(self._bootstrap, security=self._security) as admin, suppress(WaitTimeoutError):
            for _ in attempts(seconds_max=seconds_max, pause_seconds=0.2):
                self._check_workers()
                offsets = admin.share_offsets(SHARE_GROUP)
                starts = {index: each.start_offset for (_, index), each in offsets.items()}
                if starts == ends:
                    return None
        return f"the share group starts at {starts}, but its topic ends at {ends}"

    def close(self) -> None:
        self._end_mishaps()
        for program in self._programs:
            program.close()

    def judge(
        self, final: Final, injuries: Sequence[Injury], slack: float
    ) -> tuple[Account, list[Violation]]:
        """Every record in the topic is a job. `check_topic` proves that none is missing there."""
        self.observe_leaders()
        now = time.monotonic()
        self.history.faults = [Period(each.began_at, each.whole_at or now) for each in injuries]
        account, violations = check_shares(self.history, self.jobs(final))
        # A partition's only worker can stall, and then be killed.
        mishap_seconds = slack * (LOCK_SECONDS + SESSION_SECONDS)
        return account, violations + [
            Violation(
                Kind.UNAVAILABLE,
                (self._topic.name, partition),
                f"to the share group for {gap.seconds:.1f} s",
                gap.began_at,
            )
            for partition, times in progress(self.history).items()
            for gap in gaps(times, injuries, slack=slack)
            if gap.seconds > gap.allowed_seconds + mishap_seconds
        ]

    def jobs(self, final: Final) -> dict[Position, Job]:
        sent_at = {ack.identity: ack.at - _PRODUCER_DELAY_SECONDS for ack in self._topic.acks}
        return {
            (partition, offset): Job(identity, sent_at.get(identity, 0.0))
            for partition, records in final.items()
            for offset, identity in records
        }

    def _check_workers(self) -> None:
        if any(program.has_failed for program in self._programs):
            raise OttlaError(f"a worker has ended by itself: {self._log.read_text()[-1_000:]}")

    def _end_mishaps(self) -> None:
        with self._changing:
            self._mishap_at = float("inf")

    def _start_worker(self) -> None:
        command = [sys.executable, "-m", client.__name__, "shares", self._bootstrap, "chaos"]
        with self._log.open("ab") as log:
            program = Program(command, self.history, variables=self._variables, errors=log)
        self._programs.append(program)
        program.join(f"worker-{len(self._programs)}", SHARE_GROUP).keep_working(self._handle)

    def _handle(self, worker: Worker) -> None:
        mishap = None
        with self._changing:
            if time.monotonic() >= self._mishap_at:
                self._mishap_at = time.monotonic() + self._mishap_seconds
                mishap = next(self._mishaps)
            if mishap == "kill":
                worker.program.kill()
                self._start_worker()
                return
        time.sleep(LOCK_SECONDS + 1 if mishap == "stall" else WORK_SECONDS)
        worker.acknowledge(_choose)


def _choose(delivery: Delivery) -> Action:
    turn = sum(key_and_number(delivery.identity))
    if turn % 20 == 0 and delivery.count == 1:
        return Action.RELEASE
    return Action.REJECT if turn % 50 == 1 else Action.ACCEPT
