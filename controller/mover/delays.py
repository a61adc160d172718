"""Explains why moves do not end. Pure.

A text of this module has `{}` in the place of the partitions that it concerns.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Final

from controller.decisions.removal_commands import leaving_replicas, verifier_of
from controller.metadata.rules import rules_of
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.mover.disks import Disks
from controller.mover.planning import Round, brokers_text
from ottla.core.health.problems import named
from ottla.core.levels import Level
from ottla.core.text.units import time_text
from ottla.protocol.calls.healing import Obstacle

STALLED_MS: Final = 600_000
TEXTS_MAX: Final = 10
"""The most waiting texts, and the most obstacles, that are reported. All problems of a node must
fit into one string of Kafka's protocol.
"""
_STALLED: Final = Obstacle(
    "the new replicas of {} do not catch up",
    "run 'ottla doctor', and raise the throttle or ottla.healing.bytes.per.second if producers "
    "write faster than that",
)


class Delays:
    """Collects what moves wait for. A plain text is a delay that ends by itself, and an `Obstacle`
    needs an operator.
    """

    def __init__(self, current: Round) -> None:
        self.is_copying = False
        """Whether one of the explained moves has no delay."""
        self._round = current
        self._names: dict[str | Obstacle, set[tuple[str, int]]] = {}

    def add(self, delay: str | Obstacle, *partitions: PartitionMetadata) -> None:
        self._names.setdefault(delay, set()).update(map(self._round.name, partitions))

    def explain(self, moving: Iterable[PartitionMetadata]) -> None:
        for one in moving:
            if (delay := _delay_of(self._round, one)) is not None:
                self.add(delay, one)
            else:
                self.is_copying = True

    def add_earlier_move(self, text: str, one: PartitionMetadata) -> None:
        """Record that another move has to end first.

        If that move is blocked, its obstacle is recorded instead, because waiting does not help.
        """
        delay = _delay_of(self._round, one)
        self.add(delay if isinstance(delay, Obstacle) else text, one)

    def awaits_reports(self) -> bool:
        """Return whether a live broker has not reported its disks.

        If so, record that as a delay.
        """
        silent = self._round.silent
        cause = f"the sizes of the logs of {brokers_text(silent)} are unknown"
        if silent and self._round.is_patient:
            self.add(cause)
        elif silent:
            self.add(Obstacle(cause, "look for a hanging disk with 'ottla doctor'"))
        return bool(silent)

    def note_rejections(self) -> None:
        """Record a delay for each broker and disk that temporarily receives no replicas."""
        history = self._round.history
        for broker_id, at_ms in sorted(history.retry_at_ms.items()):
            left = time_text((at_ms - history.now_ms) / 1000)
            self.add(f"broker {broker_id} could not store a replica, and receives none for {left}")
        for (broker_id, _), at_ms in sorted(history.barred_until_ms.items()):
            left = time_text((at_ms - history.now_ms) / 1000)
            self.add(
                f"a disk of broker {broker_id} could not store a replica, and receives none for "
                f"{left}"
            )

    @property
    def waiting(self) -> tuple[str, ...]:
        texts = [one for one in self._names if isinstance(one, str)]
        return tuple(self._with_names(one, one) for one in texts[:TEXTS_MAX])

    @property
    def obstacles(self) -> tuple[Obstacle, ...]:
        found = [one for one in self._names if isinstance(one, Obstacle)][:TEXTS_MAX]
        return tuple(Obstacle(self._with_names(one.cause, one), one.remedy) for one in found)

    def _with_names(self, text: str, delay: str | Obstacle) -> str:
        names = [f"{topic}-{index}" for topic, index in sorted(self._names[delay])]
        return text.format(named("partition", names))


def escaped(text: str) -> str:
    """Escape the braces in a path or an error, so that it can be part of a delay's text."""
    return text.replace("{", "{{").replace("}", "}}")


def records_at_risk(
    state: ClusterState, disks: Disks, one: PartitionMetadata, broker_id: int
) -> str | None:
    """Describe the records that only this leaving replica may have.

    Returns None if the replica is not leaving, or is not known to be needed.
    """
    verifier = verifier_of(state, one)
    if verifier is None or broker_id not in leaving_replicas(state, one):
        return None
    if broker_id in one.unmatched_replicas:
        return "records from before an unclean election"
    needed = disks.needed_replicas(one, verifier)
    if broker_id not in needed.replicas:
        return None
    kind = "damaged" if needed.is_damage else "missing"
    return f"the {kind} offsets {needed.base_offset} to {needed.end_offset - 1}"


def no_leader(current: Round, one: PartitionMetadata) -> Obstacle:
    """Return the obstacle for a partition without a leader.

    Its remedy first names what restores a leader without a loss, and only then the unclean
    election.
    """
    cause = "no live replica is known to have all records of {}"
    remedies = []
    if down := {*one.replicas}.difference(current.live):
        remedies.append(f"start {brokers_text(down)}")
    if unable := {*one.offline_replicas, *one.without_directory}.intersection(current.live):
        cause += f", and a disk or log of {brokers_text(unable)} has failed or is missing"
        remedies.append(
            "repair or mount that disk as 'ottla doctor' advises, and restart "
            f"{brokers_text(unable)}"
        )
    remedy = ", or ".join(remedies) or "run 'ottla doctor'"
    return Obstacle(
        cause,
        f"{remedy}; only if that is impossible, accept a loss with 'ottla leader elect --unclean'",
    )


def _delay_of(current: Round, one: PartitionMetadata) -> str | Obstacle | None:
    if one.leader_id is None:
        return no_leader(current, one)
    state = current.state
    for broker_id in leaving_replicas(state, one):
        if (records := records_at_risk(state, current.disks, one, broker_id)) is not None:
            return _needed_replica(current, one, broker_id, records)
    if (verifier := verifier_of(state, one)) is not None:
        return _proof(current, one, verifier)
    moves_in_steps = rules_of(state) >= Level.MOVES_IN_STEPS
    if moves_in_steps and not one.copying_replicas:
        return _too_few_in_sync(current, one)
    for broker_id in one.copying_replicas if moves_in_steps else one.target_replicas:
        if broker_id not in one.isr and (delay := _unable_replica(current, one, broker_id)):
            return delay
    is_stalled = current.history.now_ms - current.history.progress_ms >= STALLED_MS
    return _STALLED if is_stalled and one.copying_replicas else None


def proofs_by_verifier(current: Round) -> dict[int, set[Hashable]]:
    """Return the progress of each verifier's proofs. Below level 30, verifiers do not report
    progress.
    """
    proofs: dict[int, set[Hashable]] = {}
    for one in current.moving if rules_of(current.state) >= Level.MOVES_IN_STEPS else ():
        if (verifier := verifier_of(current.state, one)) is not None:
            offset = current.disks.needed_replicas(one, verifier).checked_offset
            proofs.setdefault(verifier, set()).add((current.name(one), one.replicas, offset))
    return proofs


def _proof(current: Round, one: PartitionMetadata, verifier_id: int) -> str | Obstacle:
    history = current.history
    if failure := current.disks.needed_replicas(one, verifier_id).failure:
        why = escaped(failure)
    elif history.now_ms - history.proof_progress_ms.get(verifier_id, history.now_ms) >= STALLED_MS:
        why = f"no progress for {time_text(STALLED_MS / 1000)}"
    else:
        return f"broker {verifier_id} checks its copy of {{}} before another replica leaves"
    return Obstacle(
        f"broker {verifier_id} cannot check its copy of {{}}, so no other replica leaves ({why})",
        f"repair what the log of broker {verifier_id} reports, or restart that broker",
    )


def _too_few_in_sync(current: Round, one: PartitionMetadata) -> str | Obstacle:
    """Return the delay of a lower replication factor or a cancellation, which waits until any of
    the remaining replicas is in sync.
    """
    behind = [b for b in one.target_replicas if b not in one.isr]
    cause = (
        f"the ISR of {{}} would fall below its minimum without "
        f"{brokers_text({*one.removing_replicas} & {*one.isr})}, until {brokers_text(behind)} "
        f"{'is' if len(behind) == 1 else 'are'} in sync"
    )
    if not all(isinstance(_unable_replica(current, one, b), Obstacle) for b in behind):
        return cause
    remedy = f"start, repair or drain {brokers_text(behind)} as 'ottla doctor' advises"
    if one.replaced_replicas:
        remedy += ", or run 'ottla reassign cancel'"
    return Obstacle(cause, remedy)


def _needed_replica(
    current: Round, one: PartitionMetadata, broker_id: int, records: str
) -> str | Obstacle:
    if broker_id in one.unmatched_replicas and not _unable_replica(current, one, broker_id):
        return f"broker {broker_id} compares its copy of {{}} with the leader's before it leaves"
    remedy = "run 'ottla doctor'" if broker_id in current.live else "start that broker"
    return Obstacle(
        f"broker {broker_id} may have the only intact copy of {records} in {{}}",
        f"{remedy}, or accept the loss with 'ottla reassign give-up {broker_id}'",
    )


def _unable_replica(
    current: Round, one: PartitionMetadata, broker_id: int
) -> str | Obstacle | None:
    if broker_id not in current.live:
        cause = f"the move of {{}} needs broker {broker_id}, which is down"
        if current.is_gone(broker_id):
            return Obstacle(cause, "start or drain that broker, or run 'ottla reassign cancel'")
        return cause
    if broker_id in one.full_replicas or broker_id in one.offline_replicas:
        return Obstacle(
            f"broker {broker_id} cannot store its replica of {{}}",
            "mend its disk as 'ottla doctor' advises, or run 'ottla reassign cancel'",
        )
    return None
