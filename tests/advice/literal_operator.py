"""An operator who follows printed advice literally, until the doctor passes (rule 63)."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from ottla.client.inspection.stopping import voter_states
from ottla.client.model import QuorumDescription
from ottla.core.errors import OttlaError
from ottla.core.health.definitions import is_voter_absent
from ottla.core.health.steps import Action, Step, remedy_text, split_alternatives
from tests.advice.site import Advice, Key, Site

REPEATS_MAX = 2
"""Advice that returns after it was followed this often is a circle."""
LOOK_SECONDS = 1.0
_STARTS = (Action.START_NODE, Action.RESTART_NODE, Action.REPLACE_NODE)
Plan = tuple[Step, ...]
"""One alternative of a remedy."""


@dataclass(frozen=True, slots=True)
class Members:
    """What no step may remove. Both are empty if the cluster does not respond."""

    voters: set[int] = field(default_factory=set)
    replicas: dict[Key, set[int]] = field(default_factory=dict)


class Operator:
    """Reads all findings, and follows the first one that has a possible alternative.

    The operator acts only on advice that two successive looks show, because a cluster that is
    changing can outdate a finding before anybody has read it.
    """

    def __init__(
        self, site: Site, kinds: Collection[str], *, reads_backwards: bool = False
    ) -> None:
        """With `reads_backwards`, the operator begins with the last finding."""
        self._site = site
        self._reads_backwards = reads_backwards
        self._kinds = {*kinds}
        self._followed_at: dict[Plan, float] = {}
        self._repeats: Counter[Plan] = Counter()
        self._advice: list[Advice] = []
        self.diary: list[str] = []
        self.seen_kinds: set[str] = set()
        self.executed: list[Step] = []

    def work(self, *, begins_at_once: bool = False) -> None:
        """Raises AssertionError if the advice is wrong. Its text has all that has happened.

        The operator first waits for one of the kinds, unless `begins_at_once` is set. All kinds
        must have appeared by the end.
        """
        try:
            if self._kinds and not begins_at_once:
                self._site.wait_until(self._sees_a_kind, f"a finding among {sorted(self._kinds)}")
            self._follow_until_healthy()
            missing = self._kinds - self.seen_kinds
            assert not missing, f"the doctor has never reported {sorted(missing)}"
            self._account_for_records()
        except AssertionError as error:
            raise AssertionError("\n".join([str(error), str(self._site.setup), *self.diary])) from (
                error
            )

    def _sees_a_kind(self) -> bool:
        self._look()
        return not self._kinds.isdisjoint(self.seen_kinds)

    def _look(self) -> list[Advice]:
        advice = self._site.read_advice(self._kinds)
        if self._reads_backwards:
            advice.reverse()
        self.diary += [f"  reads {entry}" for entry in advice if entry not in self._advice]
        self.seen_kinds |= {entry.kind for entry in advice}
        self._advice = advice
        return advice

    def _follow_until_healthy(self) -> None:
        site = self._site
        acted_at = site.now()
        while True:
            earlier = self._advice
            site.sleep(LOOK_SECONDS)
            advice = self._look()
            if not advice and not earlier:
                return
            lasting = {entry.steps for entry in earlier}
            is_impatient = site.now() - acted_at > site.patience_seconds
            plans = (
                self._choose(entry, is_impatient) for entry in advice if entry.steps in lasting
            )
            if plan := next(filter(None, plans), None):
                self._follow(plan)
                acted_at = site.now()
            elif advice and site.now() - acted_at > site.patience_seconds * 1.5:
                raise AssertionError(f"no possible step leads out of {advice[0]}")

    def _choose(self, advice: Advice, is_impatient: bool) -> Plan | None:
        """Return the first possible alternative, or None if the operator waits for its effect."""
        site = self._site
        for plan in map(tuple, split_alternatives(advice.steps)):
            if not all(map(site.is_possible, plan)):
                continue
            if all(step.action == Action.WAIT for step in plan):
                if is_impatient:
                    continue
                return None
            if self._has_nothing_to_start(plan):
                if site.gone.isdisjoint(plan[0].node_ids):
                    return None
                continue
            return plan if plan not in self._followed_at or is_impatient else None
        return None

    def _has_nothing_to_start(self, plan: Plan) -> bool:
        return all(
            step.action == Action.START_NODE
            and step.node_ids
            and (self._site.running() | self._site.gone).issuperset(step.node_ids)
            for step in plan
        )

    def _follow(self, plan: Plan) -> None:
        self._repeats[plan] += 1
        assert self._repeats[plan] <= REPEATS_MAX, f"the advice is a circle: {remedy_text(plan)}"
        for earlier, step in zip((None, *plan), plan, strict=False):
            if earlier is not None and earlier.action in _STARTS and step.command:
                self._wait_for_brokers(earlier.node_ids)
            self.diary.append(f"does: {step.text}")
            self._check_step(step)
            before = self._members(only_healthy=True) if step.command else Members()
            self._site.execute(step)
            self.executed.append(step)
            if step.command:
                self._check_members(step, before, self._members(only_healthy=False))
        self._followed_at[plan] = self._site.now()

    def _wait_for_brokers(self, node_ids: Collection[int]) -> None:
        """A started broker may need the next step before it serves, so a time-out is no failure."""
        site = self._site
        with contextlib.suppress(AssertionError):
            site.wait_serving(*site.running().intersection(node_ids, site.broker_ids))

    def _check_step(self, step: Step) -> None:
        site = self._site
        may_lose = site.may_lose or site.may_risk_loss
        assert may_lose or not step.loses_records, f"a needless loss: {step.text}"
        if _begins_with(step.command, "broker remove", "broker unregister"):
            named = {int(word) for word in step.command[3:4] if word.isdigit()}
            assert named <= site.gone, f"a broker that can return is removed: {step.text}"

    def _members(self, *, only_healthy: bool) -> Members:
        members, running = Members(), self._site.running()
        with contextlib.suppress(OttlaError), self._site.admin() as admin:
            quorum = admin.describe_quorum()
            voter_ids = {voter.node_id for voter in quorum.voters}
            members.voters.update(
                self._healthy_voters(quorum) if only_healthy else voter_ids & running
            )
            for key, partition in self._site.partitions().items():
                replicas = partition.isr if only_healthy else partition.replicas
                members.replicas[key] = running.intersection(replicas)
        return members

    def _healthy_voters(self, quorum: QuorumDescription) -> set[int]:
        """Return the voters that respond, and whose nodes run with their disks.

        A voter counts as present for some seconds after its last response. Within that time, its
        node can restart on another disk, and the running process is then not this voter.
        """
        running = self._site.running()
        return {
            voter.node_id
            for voter, state in zip(quorum.voters, voter_states(quorum), strict=True)
            if voter.node_id in running
            and not is_voter_absent(state.silent_ms)
            and not self._site.runs_on_other_disk(voter.node_id, voter.directory_id)
        }

    def _check_members(self, step: Step, before: Members, after: Members) -> None:
        """A move may exchange replicas, but the number of healthy ones must not fall."""
        removed = before.voters - after.voters if after.voters else set()
        assert not removed, f"the healthy voters {removed} are removed: {step.text}"
        for key in before.replicas.keys() & after.replicas.keys():
            needed = min(len(before.replicas[key]), self._site.setup.replication_factor)
            assert len(after.replicas[key]) >= needed, (
                f"a healthy replica of {key} is removed: {step.text}"
            )

    def _account_for_records(self) -> None:
        """Every partition has its acknowledged records, and accepts another one."""
        site = self._site
        existing = site.partitions()
        for key, records in sorted(site.acknowledged.items()):
            if key not in site.may_lose:
                lost = records - site.consume(key) if key in existing else records
                assert not lost, f"a needless loss: {key} lacks {len(lost)} acknowledged records"
            if key in existing:
                assert site.produce(key, 1, 20), f"the doctor passes, but {key} refuses writes"


def _begins_with(command: Sequence[str], *beginnings: str) -> bool:
    return " ".join(command[1:]).startswith(beginnings)
