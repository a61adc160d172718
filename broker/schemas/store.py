"""Lets any broker read and append the records of the schemas topic.

The schema registry stores its changes in this topic, which has one partition. Requests are
forwarded to the partition's leader, where leader.py executes them.

Another registry, such as Confluent's, must not write the topic at the same time. Before an append,
the leader therefore makes a *survey*: it asks all brokers whether they coordinate an active group
of such a registry. If one does, Ottla's registry is read-only.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

from broker.control.errors import ClientLeft
from broker.control.requests import NewTopic
from broker.control.topic_creation import (
    CreationFailureLog,
    FindReservedTopicNames,
    not_created_text,
    reserved_topic_name_error,
    too_few_brokers_text,
)
from broker.generated.gateway_pb2 import SchemaRecord, SchemasRequest, SchemasResponse
from broker.schemas.leader import SchemasTopicLeader, read_only_error
from controller.metadata.state import TOPIC
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.topic_configs import BACKUP_ENABLE
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import Work, paced
lazy from broker.confirmation.confirmation import Confirmation
lazy from broker.control.client import ControllerClient
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.coordinators.groups.group_coordinator import GroupCoordinator
lazy from broker.replication.manager import ReplicaManager
lazy from ottla.core.clock import Clock

CALL_SECONDS_MAX: Final = 15.0
"""The time limit of a read or an append, including its retries.

It is longer than a failover takes, and shorter than the time-out of the HTTP request.
"""
RETRY_SECONDS: Final = 0.05
RESERVED_NAME_CHECKS_MAX: Final = 5
"""How often to check whether the topic's name is reserved for a restore. Each attempt waits for a
second if the broker has not read its archive yet.
"""
OTHER_REGISTRY_CHECK_TIMEOUT_SECONDS: Final = 2.0
OTHER_REGISTRY_CHECK_VALID_MS: Final = 1_000
"""How long a survey that found no other registry stays valid. Another registry needs longer than
this from joining its group to its first write.
"""
REGISTRY_GROUP_PROTOCOL_TYPE: Final = "sr"
"""The protocol type of the group in which Confluent's registry and Karapace elect their writer."""
SCHEMAS_TOPIC_CONFIGS: Final = {
    "cleanup.policy": "compact",
    "max.message.bytes": str(4 * 1024 * 1024),
    "unclean.leader.election.enable": "false",
}
_TIMEOUT_MS: Final = 5_000

SendSchemasRequest = Callable[[int, SchemasRequest], Awaitable[SchemasResponse]]
"""A function that sends a request to another broker, which runs `SchemaStore.serve`."""
KeyValue = tuple[bytes | None, bytes | None]
_PREFERRED_REPLICATION_FACTOR: Final = 3


class SchemaStore:
    """Sends reads and appends to the partition's leader, and repeats them during a failover.

    A position is (log id, offset), and the first one is (b"", 0). The *log id* identifies the log
    to which the offset refers. If a response's log id differs from the request's, its records begin
    at the start of the log. An empty log id means that the topic does not exist.

    Methods raise ProtocolError: REQUEST_TIMED_OUT, and POLICY_VIOLATION if the registry is
    read-only.
    """

    def __init__(
        self,
        *,
        topic: str,
        ignored_groups: Collection[str],
        node_id: int,
        metadata: MetadataCache,
        replicas: ReplicaManager,
        groups: GroupCoordinator,
        controller: ControllerClient,
        clock: Clock,
        call: SendSchemasRequest,
        reserved: FindReservedTopicNames | None = None,
        confirmation: Confirmation | None = None,
    ) -> None:
        """Create the store for the schemas topic `topic`.

        `ignored_groups` are the groups that a survey does not count as another registry. `reserved`
        returns which of some topic names are reserved for a restore from the archive. It is None if
        the broker has no archive.
        """
        self._reserved = reserved
        self._confirmation = confirmation
        self.topic = topic
        self._ignored_groups = ignored_groups
        self._node_id = node_id
        self._metadata = metadata
        self._replicas = replicas
        self._groups = groups
        self._controller = controller
        self._clock = clock
        self._call_other = call
        self._leader = SchemasTopicLeader(clock, self._check_no_other_registry)
        self._survey_valid_until_ms = -math.inf
        self._warning = CreationFailureLog()

    async def end(self) -> tuple[bytes, int]:
        """Return the position after the last acknowledged write."""
        response = await self._send_to_leader(SchemasRequest(only_end=True))
        return response.log_id, response.next_offset

    async def read(self, log_id: bytes, offset: int) -> SchemasResponse:
        """Read the records from a position on.

        Unless the response sets `has_more`, it includes every acknowledged write.
        """
        return await self._send_to_leader(SchemasRequest(log_id=log_id, offset=offset))

    async def append(
        self, log_id: bytes, offset: int, records: Sequence[KeyValue]
    ) -> SchemasResponse:
        """Append the records if the log ends at this position, and `read` from the position.

        The topic is created if it is missing.
        """
        state = self._metadata.state
        topic = state.topic_named(self.topic)
        self._check_not_mirrored()
        if topic is not None and len(topic.partitions) > 1:
            raise read_only_error(
                f"topic '{self.topic}' has {len(topic.partitions)} partitions, and only the first "
                "is read; copy its records into a topic with one, and name it in http.schemas.topic"
            )
        if topic is None:
            await self._check_not_reserved_for_restore()
        schema_records = [SchemaRecord(key=key or b"", value=value) for key, value in records]
        return await self._send_to_leader(
            SchemasRequest(
                log_id=log_id, offset=offset, records=schema_records, sender_id=self._node_id
            )
        )

    async def serve(self, request: SchemasRequest) -> SchemasResponse:
        """Serve a request from any broker, including this broker."""
        if request.topic != self.topic:
            raise ProtocolError(
                ErrorCode.INVALID_CONFIG,
                f"http.schemas.topic is '{self.topic}' on broker {self._node_id}, but "
                f"'{request.topic}' on another one; set the same on all",
            )
        await self._metadata.wait_offset(request.metadata_offset, _TIMEOUT_MS)
        if request.is_survey:
            groups = await self._groups.list_groups()
            # `Work` and `paced` pause a long loop, so that other tasks can run.
            return await Work(
                lambda: SchemasResponse(
                    registry_groups=[
                        group.group_id
                        for group in paced(groups)
                        if group.protocol_type == REGISTRY_GROUP_PROTOCOL_TYPE
                        and group.state not in ("Empty", "Dead")
                    ]
                )
            )
        await self._confirm_leadership()
        topic = self._metadata.state.topic_named(self.topic)
        if topic is None:
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if request.records:
            self._check_not_mirrored()
        partition = self._replicas.partition_by_id(topic.topic_id, 0)
        if self._reserved is not None and not self._replicas.log_config(topic).is_backed_up:
            await self._enable_backup()
        return await self._leader.serve(topic.topic_id, partition, request)

    async def _confirm_leadership(self) -> None:
        """Raise NOT_LEADER_OR_FOLLOWER if this broker may have been replaced as the leader.

        A replaced leader would report an outdated log end offset, and so hide the schemas that the
        new leader has stored. `Confirmation` therefore asks the other nodes whether this broker
        still leads. Only reads depend on this check, because a replaced leader cannot commit an
        append.
        """
        if self._confirmation is None or self._confirmation.is_confirmed():
            return
        # A verdict limits the partitions that this broker may still serve. None sets no limit.
        if (verdict := await self._confirmation.wait(is_read=True)) is None:
            return
        state = self._metadata.state
        topic = state.topic_named(self.topic)
        if topic is not None and not verdict.covers(state, topic.partitions[0], is_read=True):
            raise ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, "no other node confirms the role of its leader"
            )

    def _check_not_mirrored(self) -> None:
        state = self._metadata.state
        topic_id = state.topic_ids.get(self.topic)
        if topic_id is not None and state.is_mirrored(topic_id):
            link = state.mirrored_topics[topic_id].link
            raise read_only_error(
                f"topic '{self.topic}' is mirrored by link '{link}'. Send changes to the source's "
                f"registry, or run 'ottla mirror promote {link}'"
            )

    async def _check_not_reserved_for_restore(self) -> None:
        """Raise an error if the topic's name is reserved for a restore.

        Without this check, the HTTP request would time out, and the user would not learn the cause.
        """
        for _ in range(RESERVED_NAME_CHECKS_MAX):
            if self._reserved is None or not await self._reserved([self.topic]):
                return
        raise ProtocolError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"the schema registry cannot use topic '{self.topic}': "
            f"{reserved_topic_name_error().message}; "
            "run 'ottla restore', or create it with one partition and cleanup.policy=compact",
        )

    async def _enable_backup(self) -> None:
        """Enable the topic's backup, because restored records are useless without their schemas.

        If that fails, the next request tries again.
        """
        change = ConfigChange(BACKUP_ENABLE, ConfigOperation.SET, "true")
        with contextlib.suppress(ProtocolError):
            await self._controller.configs.alter(TOPIC, self.topic, [change], timeout_ms=1_000)

    async def _send_to_leader(self, request: SchemasRequest) -> SchemasResponse:
        """Send the request, and repeat it after retriable errors for up to CALL_SECONDS_MAX."""
        cause = "its leader or a replica does not respond"
        try:
            async with asyncio.timeout(CALL_SECONDS_MAX):
                while True:
                    try:
                        return await self._attempt(request)
                    except ProtocolError as error:
                        if not error.retriable or isinstance(error, ClientLeft):
                            raise
                        cause, request.is_retry = str(error), True
                    await asyncio.sleep(RETRY_SECONDS)
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.REQUEST_TIMED_OUT,
                f"the schema registry cannot use topic '{self.topic}': {cause}; try again, or run "
                "'ottla doctor'",
            ) from None

    async def _attempt(self, request: SchemasRequest) -> SchemasResponse:
        """Send the request to the current leader once. The first append creates the topic."""
        topic = self._metadata.state.topic_named(self.topic)
        if topic is None and request.records and not request.log_id:
            await self._create_topic()
            topic = self._metadata.state.topic_named(self.topic)
        elif topic is None:
            return SchemasResponse()
        if topic is None or (leader_id := topic.partitions[0].leader_id) is None:
            raise ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE, "it has no leader")
        return await self._call(leader_id, request)

    async def _call(self, broker_id: int, request: SchemasRequest) -> SchemasResponse:
        request.topic, request.metadata_offset = self.topic, self._metadata.applied_offset
        if broker_id == self._node_id:
            return await self.serve(request)
        return await self._call_other(broker_id, request)

    async def _create_topic(self) -> None:
        broker_count = len(self._metadata.state.brokers)
        replication_factor = max(
            self._controller.default_replication_factor(),
            min(_PREFERRED_REPLICATION_FACTOR, broker_count),
        )
        new_topic = NewTopic(
            self.topic,
            partition_count=1,
            replication_factor=replication_factor,
            configs=SCHEMAS_TOPIC_CONFIGS,
        )
        try:
            [result] = await self._controller.create_topics([new_topic], timeout_ms=_TIMEOUT_MS)
        except ProtocolError as error:
            if not isinstance(error, ClientLeft):
                self._warning.log(not_created_text(self.topic, error))
            raise
        if result.code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            self._warning.log(
                too_few_brokers_text(
                    self.topic, replication_factor, broker_count, "default.replication.factor"
                )
                if broker_count < replication_factor
                else not_created_text(self.topic, result.message)
            )
            is_transient = result.code == ErrorCode.INVALID_REPLICATION_FACTOR
            code = ErrorCode.NOT_ENOUGH_REPLICAS if is_transient else ErrorCode(result.code)
            raise ProtocolError(code, f"topic '{self.topic}' cannot be created: {result.message}")

    async def _check_no_other_registry(self, is_strict: bool) -> None:
        """Ask all brokers for the groups of other registries, and raise if such a registry runs.

        If `is_strict`, every unfenced broker must respond, and no earlier result is reused. Before
        a broker responds, it catches up with this broker's metadata, which contains the topic.
        After the first write, no such broker can therefore take the topic for missing and report an
        empty registry.
        """
        now_ms = self._clock.now_ms()
        if not is_strict and now_ms < self._survey_valid_until_ms:
            return
        brokers = self._metadata.state.brokers.values()
        surveys = [
            self._list_registry_groups(broker.broker_id, is_strict)
            for broker in brokers
            if not broker.fenced
        ]
        for group_ids in await asyncio.gather(*surveys):
            for group_id in group_ids:
                if group_id not in self._ignored_groups:
                    self._survey_valid_until_ms = -math.inf
                    raise read_only_error(
                        f"another registry is running, because group '{group_id}' has members. "
                        f"Send changes to it, or stop it. If it does not write topic "
                        f"'{self.topic}', add the group to http.schemas.ignored.groups"
                    )
        self._survey_valid_until_ms = self._clock.now_ms() + OTHER_REGISTRY_CHECK_VALID_MS

    async def _list_registry_groups(self, broker_id: int, is_strict: bool) -> Sequence[str]:
        """Return the ids of the active registry groups that a broker coordinates.

        If the broker does not respond, raise COORDINATOR_NOT_AVAILABLE if `is_strict`, or else
        return none.
        """
        try:
            async with asyncio.timeout(OTHER_REGISTRY_CHECK_TIMEOUT_SECONDS):
                return (await self._call(broker_id, SchemasRequest(is_survey=True))).registry_groups
        except (ProtocolError, TimeoutError) as error:
            if not is_strict:
                return ()
            reason = (
                f"broker {broker_id} does not report its groups ({str(error) or 'no response'})"
            )
            raise ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE, reason) from None
