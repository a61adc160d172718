"""Detects partitions and coordinators for which this broker keeps returning a retriable error.

Clients retry such errors silently, so nobody else would report them. A *refusal* is a run of errors
with the same API, code and partition. If it lasts for a minute, the broker reports a `Problem`,
which `ottla doctor` prints.

For speed, successful requests are not tracked. A refusal therefore counts as ended once no error
has occurred for `REFUSAL_ENDS_AFTER_MS`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import ErrorCode
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.protocol.api import ApiKey
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import PartitionMetadata
lazy from storage.process.measures import ErrorSubject

REPORTED_AFTER_MS: Final = 60_000
REFUSAL_ENDS_AFTER_MS: Final = 20_000
"""A refusal has ended after this time without an error. Clients retry far more often."""
TRACKED_REFUSALS_MAX: Final = 2_000
"""The most refusals that are tracked. Further refusals are tracked once others have ended."""
_UNHEALTHY_LEADER_CODES: Final = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    }
)
"""The retriable errors that a healthy leader does not return.

Other retriable errors, such as CONCURRENT_TRANSACTIONS, occur in normal operation.
"""
_TRANSACTION_APIS: Final = frozenset(
    {
        ApiKey.INIT_PRODUCER_ID,
        ApiKey.ADD_PARTITIONS_TO_TXN,
        ApiKey.ADD_OFFSETS_TO_TXN,
        ApiKey.END_TXN,
    }
)


@dataclass(slots=True)
class _Refusal:
    first_ms: int
    last_ms: int


class PersistentErrorTracker:
    """Tracks the errors of the partitions that this broker leads, including those of coordinators.

    An error for any other partition is not a refusal, since it sends the client to the leader.
    """

    def __init__(self, services: BrokerServices) -> None:
        self._services = services
        self._refusals: dict[tuple[ApiKey, int, bytes, int], _Refusal] = {}
        """The current refusals, by API, error code, topic id and partition index."""

    def note(self, api_key: ApiKey, code: int, subject: ErrorSubject) -> None:
        """Note that a request about `subject` has received this error."""
        if code not in _UNHEALTHY_LEADER_CODES:
            return
        partition = self._partition_of(api_key, subject)
        if partition is None or partition.leader_id != self._services.node_id:
            return
        key, now_ms = (api_key, code, partition.topic_id, partition.index), self._now_ms()
        refusal = self._refusals.get(key)
        if refusal is not None and now_ms - refusal.last_ms <= REFUSAL_ENDS_AFTER_MS:
            refusal.last_ms = now_ms
        elif refusal is not None or len(self._refusals) < TRACKED_REFUSALS_MAX:
            self._refusals[key] = _Refusal(now_ms, now_ms)

    def problems(self) -> Iterator[Problem]:
        """Yield one problem for each error code, and forget the refusals that have ended."""
        now_ms, topics = self._now_ms(), self._services.metadata.state.topics
        self._refusals = {
            key: refusal
            for key, refusal in self._refusals.items()
            if now_ms - refusal.last_ms <= REFUSAL_ENDS_AFTER_MS
        }
        apis: defaultdict[int, set[str]] = defaultdict(set)
        partitions: defaultdict[int, set[str]] = defaultdict(set)
        for (api_key, code, topic_id, index), refusal in self._refusals.items():
            if refusal.last_ms - refusal.first_ms >= REPORTED_AFTER_MS and topic_id in topics:
                apis[code].add(api_key.name.title().replace("_", ""))
                partitions[code].add(f"{topics[topic_id].name}-{index}")
        for code in sorted(apis):
            yield Problem.with_steps(
                ProblemKind.REQUESTS_REFUSED,
                f"broker {self._services.node_id} leads "
                f"{named('partition', sorted(partitions[code]))}, and has refused "
                f"{', '.join(sorted(apis[code]))} requests there with {ErrorCode(code).name} for "
                "more than a minute",
                *self._remedy_steps(),
            )

    def _remedy_steps(self) -> Iterator[Step]:
        """Yield the advice for the operator.

        A broker has a *verdict* if it has lost contact with the controller, and has asked the other
        brokers whether it may still serve.
        """
        confirmation, node_id = self._services.confirmation, self._services.node_id
        if confirmation is None or confirmation.current_verdict is None:
            yield manual_step(Action.WAIT, "resolve the other findings of the doctor first")
            text = f"look for the partition in the log of broker {node_id}"
            step = manual_step(Action.INVESTIGATE, text, node_ids=[node_id])
            yield step.only_if("if there are none")
            return
        yield manual_step(Action.START_NODE, "start the controllers, or repair the network to them")
        if confirmation.current_verdict.silent:
            step = command_step("{} lets clients read", "broker", "serve-reads", node_id)
            yield step.only_if("if they stay down")

    def _now_ms(self) -> int:
        return self._services.clock.now_ms()

    def _partition_of(self, api_key: ApiKey, subject: ErrorSubject) -> PartitionMetadata | None:
        """Return the partition that an error concerns.

        For a group or a transactional id, it is the partition of its coordinator.
        """
        services = self._services
        match subject:
            case (str(name), int(index)):
                topic_id = services.metadata.state.topic_ids.get(name)
                return services.metadata.state.partition(topic_id, index) if topic_id else None
            case (bytes(topic_id), int(index)):
                return services.metadata.state.partition(topic_id, index)
            case str(key) if api_key in _TRANSACTION_APIS:
                return services.transactions.partition_of(key)
            case str(key):
                return services.groups.partition_of(key)
        return None


def coordinator_key(api_key: ApiKey, request: object) -> str | None:
    """Return the group or the transactional id that decides which coordinator serves a request."""
    if api_key in _TRANSACTION_APIS:
        old_id = getattr(request, "v3_and_below_transactional_id", None)
        return getattr(request, "transactional_id", old_id) or None
    if api_key is ApiKey.OFFSET_FETCH and (groups := getattr(request, "groups", None)):
        request = groups[0]
    return getattr(request, "group_id", None) or None
