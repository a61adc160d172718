"""Serves the web process's calls with the rights (ACLs) of the user who sent the HTTP request.

The *web process* is the node's child process that renders the console and the HTTP API, and this
module is its only way to the cluster. Kafka requests go through the broker's dispatcher, which
authorizes them like those of any client. Reports, such as health and lags, are filtered by the
user's rights here and nowhere else.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import stat
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from broker.api.security.access import CLUSTER_NAME, Operation, ResourceType
from broker.api.security.permissions import AUTHORIZATION_ERROR_CODES
from broker.api.security.session import Session
from broker.api.security.visible_topics import TopicNameMasker
from broker.generated.gateway_pb2 import SchemasResponse
from broker.http.gateway.gateway import Gateway
from broker.http.site import messages, read_only
from broker.http.site.health import (
    add_node_reports,
    add_replica_counts,
    broker_rows,
    cluster_facts_from_metadata,
)
from broker.http.site.history import ClusterPollResult, ClusterSampler
from broker.http.site.logs import collect_log_offsets_and_sizes
from broker.http.site.messages import AccessRules, ConsumerGroupLags, Disk, Health, TopicRow
from broker.http.site.moves import move_rows
from broker.http.site.problems import Problem
from broker.schemas.rights import actions_of
from broker.server.settings import NodeSettings
from controller.metadata.state import BrokerRegistration, TopicMetadata
from ottla.core.addresses import SERVING_BROKER, Address
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.definitions import lagging_replicas
from ottla.core.health.unseen import UncheckedPart, UncheckedReason
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.text.units import time_text
from ottla.tools.local.doctor import HIDDEN_TOPICS_LABEL, diagnose
from storage.process.slicing import Work, for_each_in_slices, paced, pause, run_coroutine

AUDIT_PART_BYTES: Final = 512 * 1024
_NO_AUDIT_LINES: Final = messages.AuditFilePart("", 0, b"")


class WebCallHandler:
    """Serves the calls of one HTTP request.

    Long loops yield to the event loop through `paced`, and the metadata may change each time.

    `history` samples the cluster. Its `ClusterPollResult` has the latest report, or *pulse*, of
    each broker.
    """

    def __init__(
        self, gateway: Gateway, history: ClusterSampler, settings: NodeSettings, session: Session
    ) -> None:
        self._gateway = gateway
        self._history = history
        self._settings = settings
        self._session = session
        self._services = gateway.broker.services

    async def serve(self, call: Any) -> object:
        """Serve a call, and return the result that its class declares. Raises Problem or
        ProtocolError.
        """
        if isinstance(call, messages.Forward):
            if self._settings.web.read_only and not read_only.is_read_only_request(call.frame):
                raise read_only.read_only_mode_problem()
            broker_id = self._broker_by_address(call.address)
            return await self._gateway.forward(broker_id, self._session, call.frame)
        if isinstance(call, messages.ReadSchemas):
            return _schema_records(await self._gateway.schemas.read(call.log_id, call.offset))
        if isinstance(call, messages.AppendSchemas):
            return _schema_records(await self._append_schemas(call))
        return await run_coroutine(self._dispatch_call(call))

    async def _append_schemas(self, call: messages.AppendSchemas) -> SchemasResponse:
        if self._settings.web.read_only:
            raise read_only.read_only_mode_problem()
        # Each action is a right that the records need. `Work` lets the event loop run meanwhile.
        actions = await Work(lambda: actions_of(paced(call.records)))
        await for_each_in_slices(
            actions,
            lambda action: self._require_acl_right(action.operation, action.resource, action.name),
        )
        # The outcome for the audit log. If no response arrives, the records may or may not be in
        # the schemas topic, which is recorded as a timeout.
        outcome: ErrorCode | None = ErrorCode.REQUEST_TIMED_OUT
        try:
            response = await self._gateway.schemas.append(call.log_id, call.offset, call.records)
            outcome = ErrorCode.NONE if response.is_appended else None
            return response
        except ProtocolError as error:
            outcome = error.code
            if error.code is ErrorCode.POLICY_VIOLATION:
                raise Problem(409, error.message or "", error.code.name) from None
            raise
        finally:
            broker = self._gateway.broker
            audit = broker.audit if broker.history is None else broker.history.audit
            if outcome is not None and audit is not None:
                for action in actions:
                    audit.note_registry_change(self._session, *action, error=outcome)

    async def _dispatch_call(self, call: Any) -> object:
        match call:
            case messages.CheckRights(operation, resource, names) if self._is_blocked_by_read_only(
                operation, resource
            ):
                return [False] * len(names)
            case messages.RequireRight(operation, resource) if self._is_blocked_by_read_only(
                operation, resource
            ):
                raise read_only.read_only_mode_problem()
            case messages.CheckRights(operation, resource, names):
                return [self._is_allowed(operation, resource, name) for name in paced(names)]
            case messages.RequireRight(operation, resource, name):
                self._require_acl_right(operation, resource, name)
                return None
            case messages.ListTopics():
                return [_topic_row(topic) for topic in self._visible_topics()]
            case messages.DescribeLogs(ranges, details):
                visible_ranges = {
                    topic_name: index_range
                    for topic_name, index_range in paced(ranges.items())
                    if self._may_describe(ResourceType.TOPIC, topic_name)
                }
                may_see_sizes = self._may_describe(ResourceType.CLUSTER)
                return await collect_log_offsets_and_sizes(
                    self._gateway, visible_ranges, details=details, with_sizes=may_see_sizes
                )
            case messages.DescribeHealth():
                return self._health(await self._history.latest())
            case messages.DescribeLags():
                return self._visible_group_lags(await self._history.latest())
            case messages.ListMoves():
                self._require_acl_right(Operation.DESCRIBE, ResourceType.CLUSTER)
                moves = move_rows(self._services.metadata.state, self._settings)
                return [m for m in paced(moves) if self._may_describe(ResourceType.TOPIC, m.topic)]
            case messages.DescribeAccess():
                self._require_acl_right(Operation.DESCRIBE, ResourceType.CLUSTER)
                super_principals, is_open = None, False
                if self._is_allowed(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER):
                    super_principals = sorted(self._settings.access.super_principals())
                    is_open = self._settings.access.allow_if_no_acl
                return AccessRules(self._services.authorizer.allows_all, super_principals, is_open)
            case messages.ReadAuditFile():
                # No Kafka API returns this file, so Kafka defines no right for it. It requires the
                # right that managing ACLs requires.
                self._require_acl_right(Operation.ALTER, ResourceType.CLUSTER)
                path = self._settings.audit.file
                if path is None:
                    return _NO_AUDIT_LINES
                return await asyncio.to_thread(_read_audit_file, path, call)
        raise TypeError(f"there is no call {type(call).__name__}")

    def _is_blocked_by_read_only(self, operation: Operation, resource: ResourceType) -> bool:
        return self._settings.web.read_only and read_only.is_mutating_operation(operation, resource)

    def _is_allowed(
        self, operation: Operation, resource: ResourceType, name: str | None = CLUSTER_NAME
    ) -> bool:
        if name is None:
            return self._services.authorizer.allows_any(self._session, operation, resource)
        return self._services.authorizer.allows(self._session, operation, resource, name)

    def _may_describe(self, resource: ResourceType, name: str = CLUSTER_NAME) -> bool:
        return self._is_allowed(Operation.DESCRIBE, resource, name)

    def _require_acl_right(
        self, operation: Operation, resource: ResourceType, name: str = CLUSTER_NAME
    ) -> None:
        if self._is_allowed(operation, resource, name):
            return
        if self._gateway.broker.audit is not None:
            self._gateway.broker.audit.note_refused_http(self._session, operation, resource, name)
        right = operation.name.lower().replace("_", "-")
        kind = resource.name.lower().replace("_", " ")
        what = "the cluster" if resource is ResourceType.CLUSTER else f"{kind} '{name}'"
        message = f"{self._session.principal} needs the right '{right}' on {what}"
        if resource is ResourceType.SUBJECT:  # apps show this text in their logs
            words = shlex.join([self._session.principal, right, f"subject:{name}"])
            message += f"; run `ottla acl allow {words}`"
        raise ProtocolError(AUTHORIZATION_ERROR_CODES[resource], message)

    def _broker_by_address(self, address: str) -> int:
        if address == str(SERVING_BROKER):
            return self._services.node_id
        for broker in self._services.metadata.state.brokers.values():
            if not broker.fenced and self._address_of(broker) == address:
                return broker.broker_id
        raise ProtocolError(ErrorCode.NETWORK_EXCEPTION, "it is not in the cluster at present")

    def _address_of(self, broker: BrokerRegistration) -> str:
        """Return the address at which clients of the user's listener reach a broker."""
        listener_endpoints = [
            endpoint
            for endpoint in broker.endpoints
            if endpoint.name == self._session.listener_name
        ]
        return next(
            (
                str(Address(endpoint.host, endpoint.port))
                for endpoint in (*listener_endpoints, *broker.endpoints)
            ),
            "",
        )

    def _visible_topics(self) -> Iterator[TopicMetadata]:
        for topic in paced([*self._services.metadata.state.topics.values()]):
            if self._may_describe(ResourceType.TOPIC, topic.name):
                yield topic

    def _visible_group_lags(self, snapshot: ClusterPollResult | None) -> ConsumerGroupLags:
        lags = ConsumerGroupLags(
            may_lack_groups=snapshot is None
            or bool(snapshot.silent)
            or any(pulse.has_more_lags for pulse in snapshot.pulses.values())
        )
        for group_id, topics in paced(snapshot.lags.items() if snapshot else ()):
            if snapshot is not None and self._may_describe(ResourceType.GROUP, group_id):
                lags.by_group[group_id] = {
                    name: lag
                    for name, lag in paced(topics.items())
                    if self._may_describe(ResourceType.TOPIC, name)
                }
                if group_id in snapshot.incomplete:
                    lags.incomplete.add(group_id)
                if len(lags.by_group[group_id]) < len(topics):
                    lags.with_hidden_topics.add(group_id)
        return lags

    def _health(self, snapshot: ClusterPollResult | None) -> Health:
        """Build the health report from the metadata and the snapshot, as far as the user may see
        it.
        """
        state = self._services.metadata.state
        controller_id = state.controller_id if self._gateway.broker.client.caught_up else None
        addresses = {
            broker_id: self._address_of(broker) for broker_id, broker in state.brokers.items()
        }
        rows = broker_rows(state, snapshot, addresses)
        all_topics = [*state.topics.values()]
        visible_topics = [
            topic
            for topic in paced(all_topics)
            if self._may_describe(ResourceType.TOPIC, topic.name)
        ]
        facts = cluster_facts_from_metadata(
            state,
            visible_topics,
            rows,
            node_id=self._services.node_id,
            controller_id=controller_id,
            auto_join=self._settings.addresses.auto_join,
        )
        add_replica_counts(rows, facts.partitions)
        health = Health(state.cluster_id, controller_id, snapshot is not None, [*rows.values()], [])
        if self._may_describe(ResourceType.CLUSTER):
            pulses = snapshot.pulses if snapshot else {}
            health.disks = [
                Disk(broker_id, disk.path, disk.offline, disk.total_bytes, disk.free_bytes)
                for broker_id, pulse in sorted(pulses.items())
                for disk in pulse.disks
            ]
            health.samples = [*self._history.samples]
            health.restore_point = self._restore_point_age_text()
            topic_visibility = None
            if len(visible_topics) < len(all_topics):
                facts = replace(
                    facts, unseen=[UncheckedPart(HIDDEN_TOPICS_LABEL, UncheckedReason.RIGHTS)]
                )
                topic_visibility = TopicNameMasker(
                    self._services.authorizer, self._session, state.topic_ids
                )
            if snapshot is not None:
                facts = add_node_reports(facts, snapshot, visible=topic_visibility)
        else:
            subject = "the controllers and the problems of the nodes"
            facts = replace(facts, unseen=[UncheckedPart(subject, UncheckedReason.RIGHTS)])
        health.findings = [
            (finding.problem, finding.remedy) for finding in diagnose(facts, pause).findings
        ]
        return health

    def _restore_point_age_text(self) -> str | None:
        """Return the age of the latest complete backup as text, or None without an archive."""
        archive = self._services.archive
        if archive is None:
            return None
        if (point := archive.view.newest_complete_point) is None:
            return "none" if archive.view.is_current else "unknown"
        return f"{time_text(max(time.time() - point.timestamp_ms / 1000, 0))} ago"


def _schema_records(response: SchemasResponse) -> messages.SchemaRecords:
    records: list[tuple[int, bytes | None, bytes | None]] = [
        (record.offset, record.key, record.value if record.HasField("value") else None)
        for record in response.records
    ]
    return messages.SchemaRecords(
        response.log_id, records, response.next_offset, response.has_more, response.is_appended
    )


def _topic_row(topic: TopicMetadata) -> TopicRow:
    replicas = len(topic.partitions[0].target_replicas) if topic.partitions else 0
    is_internal = topic.internal or topic.name == AUDIT_TOPIC
    row = TopicRow(topic.name, is_internal, len(topic.partitions), replicas, offline=0, behind=0)
    for partition in topic.partitions:
        if partition.leader_id is None:
            row.offline += 1
        if lagging_replicas(partition):
            row.behind += 1
        if partition.is_reassigning:
            row.moving += 1
    return row


def _read_audit_file(path: str, call: messages.ReadAuditFile) -> messages.AuditFilePart:
    try:
        # Reading a pipe such as /dev/stdout would take the lines away from its reader.
        if not stat.S_ISREG(os.stat(path).st_mode):
            raise Problem(422, f"{path} is no file; set audit.log.topic to see the entries here")
        with open(path, "rb") as file:
            status = os.fstat(file.fileno())
            inode, end = str(status.st_ino), status.st_size if call.end is None else call.end
            if call.inode not in (None, inode) or end > status.st_size:
                raise Problem(409, f"{path} was rotated; open the audit log again")
            start = file.seek(max(0, end - AUDIT_PART_BYTES))
            data = file.read(end - start)
            # The next part has the rest of the first line, unless that line fills this part.
            skipped = data.find(b"\n", 0, -1) + 1 if start else 0
            return messages.AuditFilePart(inode, start + skipped, data[skipped:])
    except FileNotFoundError:
        return _NO_AUDIT_LINES
    except OSError as error:
        raise Problem(503, f"{path} cannot be read: {error.strerror}") from None
