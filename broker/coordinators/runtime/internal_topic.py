"""Creates a coordinator's topic on first use, never with fewer replicas than configured.

As for any topic, replicas may be placed on a broker that is registered but down. They catch up when
the broker returns.

If the topic cannot be created, `InternalTopic.problems` reports a *problem*, which `ottla doctor`
shows with steps to fix it. A broker is *cordoned* if an operator has excluded all its log
directories from receiving new replicas.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, Protocol

from broker.control.errors import ClientLeft
from broker.control.requests import NewTopic, TopicResult
from broker.control.topic_creation import CreationFailureLog, not_created_text, too_few_brokers_text
from broker.coordinators.runtime.topic_settings import (
    TRANSACTION_LOG_MIN_ISR,
    MetadataSource,
    settings_of,
)
from controller.metadata.state import OFFSETS_TOPIC, TopicMetadata
from controller.partitions.cordons import cordoned_brokers, uncordon_step
from ottla.core.configs.broker_configs import CORDONED_LOG_DIRS
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import broker_list_text, inspection_step
from ottla.core.health.steps import Action, manual_step

logger = logging.getLogger(__name__)

TOPIC: Final = OFFSETS_TOPIC
CREATE_TIMEOUT_MS: Final = 5_000
FAILURE_REPORTED_MS: Final = 300_000
"""How long a failed creation is reported as a problem, if no client causes another attempt."""


NEW_TOPIC_WAIT_MS_MAX: Final = 1_000
"""How long a request waits for a topic that has just been created."""
_POLL_MS: Final = 5


async def wait_until(is_ready: Callable[[], bool]) -> None:
    """Wait until `is_ready` returns True, but at most `NEW_TOPIC_WAIT_MS_MAX`."""
    for _ in range(NEW_TOPIC_WAIT_MS_MAX // _POLL_MS):
        if is_ready():
            return
        await asyncio.sleep(_POLL_MS / 1000)


class TopicCreator(Protocol):
    """The part of broker.control.client.ControllerClient that creates topics."""

    async def create_topics(
        self, topics: Sequence[NewTopic], *, validate_only: bool, timeout_ms: int
    ) -> list[TopicResult]: ...


class InternalTopic:
    """A coordinator's topic. One request at a time creates it, and others wait for the result."""

    __slots__ = (
        "_controller",
        "_creation",
        "_failure",
        "_metadata",
        "_min_isr",
        "_partition_count",
        "_replication_factor",
        "_replication_setting",
        "_settings",
        "_warning",
        "_was_requested",
        "name",
    )

    def __init__(
        self,
        name: str,
        partition_count: int,
        replication_factor: int,
        metadata: MetadataSource,
        controller: TopicCreator,
        *,
        replication_setting: str = "offsets.topic.replication.factor",
        min_isr: int = TRANSACTION_LOG_MIN_ISR,
        settings: Mapping[str, str] | None = None,
    ) -> None:
        """Describe the topic, which is created on first use.

        `min_isr` is passed to `settings_of`, and `settings` override the values that it returns.
        """
        self._settings = settings or {}
        self._min_isr = min_isr
        self._replication_setting = replication_setting
        self.name = name
        self._partition_count = partition_count
        self._replication_factor = replication_factor
        self._metadata = metadata
        self._controller = controller
        self._creation: asyncio.Future[None] | None = None
        self._warning = CreationFailureLog()
        self._was_requested = False
        self._failure: tuple[str, float] | None = None
        """Why the controller did not create the topic, and the loop's time of that attempt."""

    @property
    def metadata(self) -> TopicMetadata | None:
        return self._metadata.state.topic_named(self.name)

    @property
    def initial_settings(self) -> dict[str, str]:
        """The settings with which the topic is created."""
        return {**settings_of(self.name, self._replication_factor, self._min_isr), **self._settings}

    def problems(self) -> Iterator[Problem]:
        """Yield a problem if a client has needed the topic and it cannot be created."""
        if not self._was_requested or self.metadata is not None:
            return
        factor, broker_count = self._replication_factor, len(self._metadata.state.brokers)
        if broker_count < factor:
            yield Problem.with_steps(
                ProblemKind.INTERNAL_TOPIC_MISSING,
                f"clients wait for {self.name}, which needs {factor} brokers, but the cluster has "
                f"{broker_count}",
                manual_step(Action.ADD_BROKER, "start more brokers"),
                manual_step(
                    Action.CHANGE_SETTINGS,
                    f"set {self._replication_setting}={broker_count} in the settings of each "
                    "broker and restart it",
                    node_ids=self._metadata.state.brokers,
                ).only_if("if the cluster is complete"),
            )
        elif self._failure is not None:
            cause, failed_s = self._failure
            if (asyncio.get_running_loop().time() - failed_s) * 1000 >= FAILURE_REPORTED_MS:
                return
            if CORDONED_LOG_DIRS.name in cause:
                yield from self._cordon_problems()
            else:
                yield Problem.with_steps(
                    ProblemKind.INTERNAL_TOPIC_MISSING,
                    f"clients wait for {self.name}, which could not be created: {cause}",
                    inspection_step("check the controllers with {}", "quorum", "describe"),
                    manual_step(Action.WAIT, "the broker retries at the next request of a client"),
                )

    def _cordon_problems(self) -> Iterator[Problem]:
        """Yield a problem if cordoned brokers still prevent the creation of the topic.

        This checks the current metadata. The controller's error may be minutes old, because only a
        client causes another attempt.
        """
        state = self._metadata.state
        cordoned = cordoned_brokers(state)
        others = state.brokers.keys() - cordoned
        lacking = self._replication_factor - len(others)
        if not any(map(state.is_active, others)):
            lacking = max(lacking, 1)
        if not cordoned or lacking <= 0:
            return
        live_first = sorted(
            cordoned, key=lambda broker_id: (not state.is_active(broker_id), broker_id)
        )
        yield Problem.with_steps(
            ProblemKind.INTERNAL_TOPIC_MISSING,
            f"clients wait for {self.name}, which could not be created: too few brokers remain, "
            f"because {CORDONED_LOG_DIRS.name} names all directories of "
            f"{broker_list_text(cordoned)}",
            *map(uncordon_step, live_first[:lacking]),
            manual_step(Action.ADD_BROKER, "start more brokers").only_if("if the cordon must stay"),
        )

    async def ensure(self) -> TopicMetadata:
        """Return the topic, and create it if it does not exist.

        Raises COORDINATOR_NOT_AVAILABLE with the reason if there are too few brokers, or if the
        controller did not create the topic in time. The client then retries.
        """
        topic = self.metadata
        if topic is not None:
            return topic
        if self._creation is not None:
            await asyncio.wait([self._creation], timeout=2 * CREATE_TIMEOUT_MS / 1000)
        else:
            self._creation = asyncio.get_running_loop().create_future()
            try:
                if (fault := await self._create()) is not None:
                    self._warning.log(fault)
                    raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, fault)
            finally:
                running, self._creation = self._creation, None
                running.set_result(None)
        # Another broker may have created it, and this broker's metadata may not have it yet.
        await wait_until(lambda: self.metadata is not None)
        topic = self.metadata
        if topic is None:
            raise ProtocolError(
                ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{self.name} is being created"
            )
        return topic

    async def _create(self) -> str | None:
        """Create the topic. Returns the cause and the remedy if that fails, or else None."""
        self._was_requested = True
        factor, broker_count = self._replication_factor, len(self._metadata.state.brokers)
        if broker_count < factor:
            return too_few_brokers_text(self.name, factor, broker_count, self._replication_setting)
        wanted = NewTopic(self.name, self._partition_count, factor, None, self.initial_settings)
        try:
            async with asyncio.timeout(2 * CREATE_TIMEOUT_MS / 1000):
                results = await self._controller.create_topics(
                    [wanted], validate_only=False, timeout_ms=CREATE_TIMEOUT_MS
                )
        except ClientLeft as error:
            raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, error.message) from None
        except ProtocolError as error:
            return self._record_failure(error)
        except TimeoutError:
            return self._record_failure("the controller did not respond in time")
        for result in results:
            if result.code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                return self._record_failure(result.message or result.code.name)
            if result.code is ErrorCode.NONE and factor == 1 < broker_count:
                logger.warning(
                    "%s has one replica (%s), although the cluster has %d brokers; "
                    "'ottla doctor --production' shows how to add more",
                    self.name,
                    self._replication_setting,
                    broker_count,
                )
        return None

    def _record_failure(self, cause: object) -> str:
        """Keep `cause` for `problems`, and return the text for the client."""
        self._failure = str(cause), asyncio.get_running_loop().time()
        return not_created_text(self.name, cause)
