"""The cluster of a case: what its operator can do, and the records that it must keep."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from ottla.client import Admin
from ottla.client.model import NewTopic, PartitionDescription
from ottla.core.errors import OttlaError
from ottla.core.health.problems import ProblemKind
from ottla.core.health.steps import Action, Step, steps_from_json
from tests.advice.case import Setup
from tests.support.cluster.shell import Ended

TOPIC = "orders"
"""Every case begins with this topic. It has records in one partition for each broker."""
Key = tuple[str, int]
Records = set[tuple[int, bytes]]
"""The offset and the value of each record."""
T = TypeVar("T")
_WITHOUT_MACHINE = (Action.RUN, Action.ADD_BROKER, Action.STOP_NODE, Action.REPLACE_NODE)
"""The actions that are possible for a node that is gone."""


@dataclass(frozen=True, slots=True)
class Advice:
    """A finding or a hint, as the operator reads it."""

    kind: str
    problem: str
    remedy: str
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        return f"[{self.kind}] {self.problem}; {self.remedy}"


class Site(ABC):
    """A cluster of real or simulated nodes."""

    patience_seconds: float
    """The time in which a step, or the cluster by itself, must have an effect."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.broker_ids = setup.broker_ids
        self.gone: set[int] = set()
        """The nodes whose machines never return."""
        self.acknowledged: defaultdict[Key, Records] = defaultdict(set)
        self.may_lose: set[Key] = set()
        self.may_risk_loss = False
        """Whether a step may have `loses_records`, although no acknowledged record may be lost."""
        self.doctor_options: list[str] = []
        self.other_advice: list[Callable[[], Iterable[Advice]]] = []
        """The sources of advice that the doctor does not show, such as the log of a node."""
        self._actions: dict[str, Callable[[Step], None]] = {
            Action.RUN: self._run,
            Action.START_NODE: self._start_nodes,
            Action.STOP_NODE: self._stop_nodes,
            Action.RESTART_NODE: self._restart_nodes,
            Action.REPLACE_NODE: self._replace_nodes,
            Action.ADD_BROKER: lambda _: self.wait_serving(self.add_broker()),
        }
        self._impossible_commands: dict[str, str | None] = {}

    # ---- what real and simulated nodes do differently

    @abstractmethod
    def now(self) -> float:
        """Return a monotonic time in seconds."""

    @abstractmethod
    def sleep(self, seconds: float) -> None: ...

    @abstractmethod
    def running(self) -> set[int]:
        """Return the ids of the nodes whose processes run."""

    @abstractmethod
    def start(self, node_id: int, *flags: str) -> None:
        """Start a node, and do not wait for it."""

    @abstractmethod
    def stop(self, node_id: int) -> None: ...

    @abstractmethod
    def kill(self, node_id: int) -> None: ...

    @abstractmethod
    def erase(self, node_id: int) -> None:
        """Give a stopped node empty disks."""

    @abstractmethod
    def add_broker(self) -> int:
        """Start a broker with a new id, and return the id."""

    @abstractmethod
    def ottla(self, *words: str | int, code: int | None = 0) -> Ended:
        """Run `ottla` against the cluster. It must exit with `code`, unless that is None."""

    @abstractmethod
    def admin(self) -> Admin: ...

    @abstractmethod
    def produce(self, key: Key, count: int, value_bytes: int) -> Records:
        """Write records with acks=all, and return those that were acknowledged."""

    @abstractmethod
    def consume(self, key: Key) -> Records:
        """Return all records of a partition."""

    def runs_on_other_disk(self, node_id: int, directory_id: bytes | None) -> bool:
        """Return whether a controller's metadata folder is known to have another directory id."""
        return False

    # ---- for cases

    def lose(self, node_id: int) -> None:
        """Kill a node for good. Every step that needs its machine is then impossible."""
        if node_id in self.running():
            self.kill(node_id)
        self.gone.add(node_id)

    def on(self, action: Action, work: Callable[[Step], None]) -> None:
        """Make a manual action possible. The operator calls `work` with the step."""
        self._actions[action] = work

    def impossible(self, step: Action | str, *, until: str | None = None) -> None:
        """Rule out a manual action, or the commands that begin with these words.

        The commands become possible once the operator has run the command `until`.
        """
        if isinstance(step, Action):
            self._actions.pop(step, None)
        else:
            self._impossible_commands[step] = until

    def accept_loss(self, topic: str, *indexes: int) -> None:
        """Declare that the outage cannot end without a loss in these partitions, or in all."""
        self.may_lose |= {
            (name, index)
            for name, index in self.acknowledged
            if name == topic and (not indexes or index in indexes)
        }

    def create_topic(
        self, name: str, *replicas: Sequence[int], settings: Mapping[str, str] | None = None
    ) -> None:
        """Create a topic with one partition for each list of replicas, and write to each."""
        assignments = {index: tuple(broker_ids) for index, broker_ids in enumerate(replicas)}
        with self.admin() as admin:
            admin.create_topics([NewTopic(name, configs=settings or {}, assignments=assignments)])
        for index in assignments:
            self.write(name, index)

    def write(self, topic: str, index: int, count: int = 10, value_bytes: int = 20) -> None:
        """Write records, all of which must be acknowledged. They are accounted for at the end."""
        records = self.produce((topic, index), count, value_bytes)
        self.acknowledged[topic, index] |= records
        assert len(records) == count, f"{topic}-{index} acknowledged {len(records)} of {count}"

    def partitions(self) -> dict[Key, PartitionDescription]:
        with self.admin() as admin:
            topics = admin.list_topics(internal=True)
        return {(topic.name, row.index): row for topic in topics for row in topic.partitions}

    def wait_until(self, condition: Callable[[], T], what: str) -> T:
        """Return the first true result of `condition`. An OttlaError counts as a false one."""
        deadline, error = self.now() + self.patience_seconds, None
        while self.now() < deadline:
            try:
                if result := condition():
                    return result
            except OttlaError as raised:
                error = raised
            self.sleep(0.3)
        raise AssertionError(f"waited {self.patience_seconds:g} s for {what}") from error

    def wait_isr(self, topic: str, index: int, isr: Collection[int]) -> None:
        self.wait_until(
            lambda: {*self.partitions()[topic, index].isr} == {*isr},
            f"the ISR {isr} of {topic}-{index}",
        )

    def wait_serving(self, *broker_ids: int) -> None:
        def are_serving() -> bool:
            with self.admin() as admin:
                brokers = admin.describe_cluster().brokers
            return {broker.broker_id for broker in brokers} >= {*broker_ids}

        self.wait_until(are_serving, f"the brokers {broker_ids}")

    def wait_for_finding(self, kind: str) -> None:
        self.wait_until(lambda: any(entry.kind == kind for entry in self.read_advice([kind])), kind)

    # ---- for the operator

    def prepare(self) -> None:
        """Wait for all brokers, and create `TOPIC`. Partition 0 prefers broker 1, and so on."""
        self.wait_serving(*self.broker_ids)
        count, twice = len(self.broker_ids), self.broker_ids * 2
        factor = min(count, self.setup.replication_factor)
        self.create_topic(TOPIC, *(twice[first : first + factor] for first in range(count)))

    def read_advice(self, hint_kinds: Collection[str]) -> list[Advice]:
        """Return the doctor's findings, and its hints of these kinds."""
        other = [advice for source in self.other_advice for advice in source()]
        ended = self.ottla("doctor", "--json", *self.doctor_options, code=None)
        assert ended.output, f"the doctor has no verdict: {ended.error}"
        report = ended.json
        hints = [hint for hint in report["hints"] if hint.get("kind") in hint_kinds]
        return other + [
            Advice(
                finding.get("kind", ""),
                finding["problem"],
                finding["remedy"],
                steps_from_json(finding.get("steps", ())),
            )
            for finding in (*report["findings"], *hints)
        ]

    def is_possible(self, step: Step) -> bool:
        if step.action == Action.WAIT:
            return True
        if any(_runs(step, words) for words in self._impossible_commands):
            return False
        if step.action not in self._actions:
            return False
        if step.action == Action.START_NODE:  # An operator starts those that still exist.
            return not step.node_ids or not self.gone.issuperset(step.node_ids)
        return step.action in _WITHOUT_MACHINE or self.gone.isdisjoint(step.node_ids)

    def execute(self, step: Step) -> None:
        if step.command and step.action != Action.RUN:
            # A command that only shows the problem may exit with 1.
            ended = self.ottla(*step.command[1:], code=None)
            assert ended.code in (0, 1), f"a step is refused: {step.text}\n{ended.error}"
        if step.action != Action.WAIT:
            self._actions[step.action](step)
        for words, until in [*self._impossible_commands.items()]:
            if until is not None and _runs(step, until):
                del self._impossible_commands[words]

    def _run(self, step: Step) -> None:
        """A goal that is accepted and then blocked is no refusal, if the doctor continues it."""
        ended = self.ottla(*step.command[1:], code=None)
        if ended.code == 1 and "error: the moves are blocked" in ended.error:
            kinds = {advice.kind for advice in self.read_advice(())}
            if kinds & {ProblemKind.MOVE_BLOCKED.value, ProblemKind.HEALING_BLOCKED.value}:
                return
        assert ended.code == 0, f"a step is refused: {step.text}\n{ended.output}{ended.error}"

    def _start_nodes(self, step: Step) -> None:
        """A step that names no node applies to all."""
        node_ids = {*(step.node_ids or (*self.broker_ids, *self.setup.controller_ids))}
        for node_id in sorted(node_ids - self.running() - self.gone):
            self.start(node_id, *re.findall(r"with (--[a-z-]+)", step.text))

    def _replace_nodes(self, step: Step) -> None:
        assert self.gone.issuperset(step.node_ids), f"a healthy node is replaced: {step.text}"
        for node_id in step.node_ids:
            self.erase(node_id)
            self.gone.remove(node_id)
        self._start_nodes(step)

    def _stop_nodes(self, step: Step) -> None:
        for node_id in sorted(self.running().intersection(step.node_ids)):
            self.stop(node_id)

    def _restart_nodes(self, step: Step) -> None:
        assert step.node_ids, f"a step names no node: {step.text}"
        self._stop_nodes(step)
        self._start_nodes(step)


def _runs(step: Step, words: str) -> bool:
    return " ".join([*step.command[1:], ""]).startswith(f"{words} ")
