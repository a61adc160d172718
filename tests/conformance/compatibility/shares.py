"""The scenarios of share groups, written once for all clients: ../clients/README.md.

`python -m tests.conformance.compatibility.shares SCENARIO BOOTSTRAP PREFIX COMMAND…` acts as the
program of a cell. COMMAND starts a process of the client, which sends and receives all records.
"""

from __future__ import annotations

import itertools
import sys
import time
from collections.abc import Callable, Sequence

from tests.chaos.history import identity_of
from tests.chaos.shares.checker import Account, check_shares
from tests.chaos.shares.history import Action, Cause, Delivery, Job, Position, ShareHistory
from tests.chaos.shares.workers import Program, Worker, configure_group
from tests.conformance.clients.shared.python.contract import (
    Passed,
    ask,
    expect,
    give_verdict,
    wait_until,
)

SETTINGS = {
    "group.share.min.record.lock.duration.ms": 1_000,
    "group.share.min.heartbeat.interval.ms": 500,
    "group.share.heartbeat.interval.ms": 500,
}
"""Of the brokers. With the defaults, a lock lasts at least 15 s and an assignment can take 5 s."""
WORKERS = 20
RECORDS_MIN = 1_000
WORK_SECONDS = 0.3
SHORT_LOCK_SECONDS = 4
QUIET_SECONDS = 1.0
SECONDS_MAX = 40.0


class Queue:
    """A topic, its share group, and the processes of one client."""

    history: ShareHistory
    program: Program

    def __init__(self, bootstrap: str, prefix: str, command: Sequence[str]) -> None:
        self.group = f"{prefix}-workers"
        self.jobs: dict[Position, Job] = {}
        self._topic = f"{prefix}-jobs"
        self._bootstrap = bootstrap
        self._command = command
        self._numbers = itertools.count()

    def create(
        self,
        partitions: int = 1,
        lock_seconds: int = 60,
        delivery_limit: int = 10,
        isolation: str = "read_uncommitted",
    ) -> None:
        self.history = ShareHistory(self._topic, lock_seconds, delivery_limit)
        configure_group(self._bootstrap, self.group, self.history, isolation)
        # A broker that knows the topic also knows the earlier settings.
        ask(f"create {self._topic} {partitions} 3")
        self.program = self.start_program()

    def start_program(self) -> Program:
        return Program(self._command, self.history)

    def join(self, name: str, record_limit: int = 0) -> Worker:
        return self.program.join(name, self.group, record_limit)

    def send(self, count: int, partition: int = 0, *, is_job: bool = True) -> None:
        numbers = list(itertools.islice(self._numbers, count))
        sent_at = time.monotonic()
        offsets = self.program.produce("send", self._topic, partition, *numbers)
        if is_job:
            for offset, number in zip(offsets, numbers, strict=True):
                self.jobs[partition, int(offset)] = Job(identity_of(partition, number), sent_at)

    def settle(self) -> Account:
        """Wait until every job has a confirmed end, and check the history."""

        def is_settled() -> bool:
            expect(not self.program.has_failed, "the client has ended with an error")
            limit = self.history.delivery_limit
            return self.jobs.keys() <= {
                each.position
                for each in self.history.deliveries
                if each.is_confirmed and (each.is_final or each.count == limit)
            }

        wait_until(is_settled, SECONDS_MAX, "every record is accepted, rejected or past its limit")
        time.sleep(QUIET_SECONDS)
        account, violations = check_shares(self.history, self.jobs)
        expect(not violations, f"{len(violations)} violations: {[*map(str, violations[:3])]}")
        return account


def always(action: Action, work_seconds: float = 0.0) -> Callable[[Worker], bool]:
    def handle(worker: Worker) -> bool:
        time.sleep(work_seconds)
        return worker.acknowledge(lambda _: action)

    return handle


def workers(queue: Queue) -> Account:
    queue.create(partitions=2, lock_seconds=SHORT_LOCK_SECONDS)
    victim = queue.start_program().join("killed", queue.group)
    victim.keep_working(lambda worker: worker.program.kill())
    queue.join("silent").keep_working(lambda _: None)
    queue.join("rejecting").keep_working(always(Action.REJECT, WORK_SECONDS))
    for number in range(WORKERS - 3):
        queue.join(f"accepting-{number}").keep_working(always(Action.ACCEPT, WORK_SECONDS))

    def send_more() -> bool:
        served = {each.worker for each in queue.history.deliveries}
        # A backlog would let the first workers acquire all records in a few polls.
        if served or not queue.jobs:
            queue.send(10, partition=0)
            queue.send(10, partition=1)
        return len(served) == WORKERS and len(queue.jobs) >= RECORDS_MIN

    wait_until(send_more, SECONDS_MAX, f"each of {WORKERS} workers has received records")
    account = queue.settle()
    expect(account.accepted + account.rejected == account.records, f"records are left: {account}")
    expect(account.rejected > 0, f"no record was rejected: {account}")
    for cause in (Cause.KILLED_WORKER, Cause.LOCK_TIMEOUT):
        expect(cause in account.redeliveries, f"no redelivery after a {cause}: {account}")
    return account


def release(queue: Queue) -> Account:
    def choose(delivery: Delivery) -> Action:
        releases = delivery.position[1] % 4
        return Action.RELEASE if delivery.count <= releases else Action.ACCEPT

    queue.create(delivery_limit=3)
    queue.send(20)
    queue.join("releasing").keep_working(lambda worker: worker.acknowledge(choose))
    account = queue.settle()
    found = (account.accepted, account.past_limit, account.redeliveries)
    wanted = (15, 5, {Cause.RELEASE.value: 25})
    expect(found == wanted, f"accepted, past the limit and redelivered: {found}, not {wanted}")
    return account


def renew(queue: Queue) -> Account:
    queue.create(lock_seconds=SHORT_LOCK_SECONDS)
    queue.send(1)
    slow = queue.join("slow")
    (held,) = slow.poll()
    queue.join("rival").keep_working(always(Action.ACCEPT))
    while time.monotonic() < held.at + 1.5 * SHORT_LOCK_SECONDS:
        expect(always(Action.RENEW, WORK_SECONDS)(slow), f"a renewal failed: {held}")
    expect(always(Action.ACCEPT)(slow), f"the acceptance failed: {held}")
    return _delivered_once(queue)


def record_limit(queue: Queue) -> Account:
    queue.create()
    queue.send(100)
    pair = [queue.join(name, record_limit=7) for name in ("first", "second")]
    # The second poll returns only if the first worker has not acquired the whole batch.
    sizes = [len(worker.poll()) for worker in pair]
    expect(sizes == [7, 7], f"the workers hold {sizes} records, not 7 each")
    for worker in pair:
        always(Action.ACCEPT)(worker)
        worker.keep_working(always(Action.ACCEPT))
    return _delivered_once(queue)


def read_committed(queue: Queue) -> Account:
    queue.create(isolation="read_committed")
    queue.join("reading").keep_working(always(Action.ACCEPT))
    for end in ("commit", "abort", "commit"):
        queue.program.produce("begin")
        queue.send(20, is_job=end == "commit")
        queue.program.produce(end)
    queue.program.produce("begin")
    queue.send(20, is_job=False)
    queue.settle()  # finds the records of the open transaction, if the worker receives them
    queue.program.produce("abort")
    queue.send(20)
    return _delivered_once(queue)


def _delivered_once(queue: Queue) -> Account:
    account = queue.settle()
    expect(not account.redeliveries, f"records were delivered again: {account}")
    return account


SCENARIOS = {
    "share-workers": workers,
    "share-release": release,
    "share-renew": renew,
    "share-record-limit": record_limit,
    "share-read-committed": read_committed,
}


def main() -> Passed:
    scenario, bootstrap, prefix, *command = sys.argv[1:]
    account = SCENARIOS[scenario](Queue(bootstrap, prefix, command))
    return Passed(str(account), {"messages": account.records})


if __name__ == "__main__":
    sys.exit(give_verdict(main))
