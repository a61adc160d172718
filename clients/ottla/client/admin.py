"""The admin client: topics, partitions, offsets, groups, settings, transactions and brokers.

Every method blocks until the cluster has responded, and retries retriable errors. It raises
`ProtocolError` if the cluster rejects the request, `NoClusterError` if no broker responds, and
`DeadlineError` if the time-out has passed.

Most methods delegate to a module of `administration/`. With `validate_only`, a method checks the
request and changes nothing. Some methods manage features that only Ottla has:

- A *cut-off* ends a user's connections and rejects further logins. A *right* is a permission that
  ACLs grant.
- A *move* is a partition reassignment. A *goal* is a stored target for the placement of replicas,
  such as draining a broker, from which the controller derives moves. *Healing* makes moves
  automatically, for example to replace a dead broker's replicas.
- A *level* is a value of `metadata.version`.
- The *archive* is the folder or bucket with the backups. A *restore point* is one consistent backup
  in the archive.
- A *scrub* is a read of a broker's logs that finds damage on the disk.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
lazy from datetime import timedelta

from ottla.client import configs
from ottla.client.configs import ConfigChange, ConfigResource
from ottla.client.connections.cluster import Change, ClientContext, Cluster, describe_topic
from ottla.client.consuming.offsets import TopicPartition, list_offsets
from ottla.client.errors import check_code, mention_earlier_attempt, protocol_error
from ottla.client.model import (
    BrokerDescription,
    ClusterDescription,
    ConfigEntry,
    CreatedTopic,
    GroupDescription,
    GroupListing,
    ListedOffset,
    NewTopic,
    OffsetSpec,
    QuorumDescription,
    ShareOffset,
    TopicDescription,
)
from ottla.client.options import DEFAULT_BOOTSTRAP, ClientOptions, ignore
from ottla.client.security import Security
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid, uuid_text
from ottla.core.security.accounts import Account, CutOffEffect
from ottla.core.security.acls import Acl, AclFilter
from ottla.core.security.scram import ITERATIONS, ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.deleted_topics import (
    UNDELETE,
    UndeletableTopic,
    deleted_name,
)
from ottla.protocol.extensions.in_flight import InFlight
from ottla.protocol.messages.create_partitions_request import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)
from ottla.protocol.messages.create_partitions_response import CreatePartitionsResponse
from ottla.protocol.messages.create_topics_request import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from ottla.protocol.messages.create_topics_response import (
    CreateTopicsResponse,
)
from ottla.protocol.messages.delete_topics_request import DeleteTopicsRequest
from ottla.protocol.messages.delete_topics_response import DeleteTopicsResponse
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.describe_cluster_response import DescribeClusterResponse
lazy from ottla.client import quorum, quotas, reassignments, transactions
lazy from ottla.client.administration import (
    accounts,
    acls,
    backup,
    clock,
    deleted,
    features,
    group_admin,
    healing,
    mirror,
    moves,
    passwords,
    record_deletion,
    scrub,
    share_admin,
    user_removal,
    users,
)
lazy from ottla.core.clock import ClusterTime
lazy from ottla.core.reassignment import planner
lazy from ottla.protocol.calls.backup import (
    BackupStatus,
    RestorePlan,
    RestorePoint,
    RestoreRequest,
    TopicProgress,
)
lazy from ottla.protocol.calls.healing import HealingStatus
lazy from ottla.protocol.calls.mirror import Link, LinkPlan, LinkRequest, LinkStatus
lazy from ottla.protocol.calls.mirror_switch import ReverseReport, ReverseRequest, SwitchReport
lazy from ottla.protocol.calls.moves import Goal, Holdings, Loss, MoveStatus
lazy from ottla.protocol.calls.scrub import DamagedRange, ScrubStatus

_DEADLINE_MARGIN_MS = 500  # the broker times out before the client, and can report the cause


class Admin(ClientContext):
    """The admin client, a context manager. It calls `on_retry` with a message at every retry."""

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        timeout_seconds: float = 30.0,
        ssl_context: ssl.SSLContext | None = None,
        security: Security | None = None,
        on_retry: Callable[[str], None] = ignore,
        options: ClientOptions | None = None,
    ) -> None:
        self._options = options or ClientOptions.make(
            timeout_seconds, ssl_context, on_retry, security
        )
        self._cluster = Cluster(bootstrap, self._options)

    @property
    def cluster(self) -> Cluster:
        """The connections and the metadata of this client."""
        return self._cluster

    def _finish(self, *, has_failed: bool) -> None:
        self.close()

    def close(self) -> None:
        self._cluster.close()

    def describe_cluster(self, *, include_fenced: bool = False) -> ClusterDescription:
        """Return the brokers that clients may use, and the active controller. `include_fenced` adds
        the brokers that are stopped or starting.
        """
        request = DescribeClusterRequest(include_fenced_brokers=include_fenced)

        def attempt() -> ClusterDescription:
            response = self._cluster.ask(ApiKey.DESCRIBE_CLUSTER, request, DescribeClusterResponse)
            check_code(response.error_code, "the cluster", response.error_message)
            return ClusterDescription(
                cluster_id=response.cluster_id,
                controller_id=response.controller_id if response.controller_id >= 0 else None,
                brokers=tuple(
                    BrokerDescription(
                        broker.broker_id, broker.host, broker.port, broker.rack, broker.is_fenced
                    )
                    for broker in sorted(response.brokers, key=lambda broker: broker.broker_id)
                ),
            )

        return self._cluster.retry("describing the cluster", attempt)

    def list_topics(self, *, internal: bool = False) -> list[TopicDescription]:
        """Return all topics, sorted by name. `internal` includes the cluster's internal topics."""

        def attempt() -> list[TopicDescription]:
            topics = self._cluster.metadata(None).topics
            descriptions = [describe_topic(topic) for topic in topics if not topic.error_code]
            return sorted(
                (topic for topic in descriptions if internal or not topic.internal),
                key=lambda topic: topic.name,
            )

        return self._cluster.retry("listing the topics", attempt)

    def describe_topic(self, name: str) -> TopicDescription:
        """Describe one topic.

        Raises ProtocolError UNKNOWN_TOPIC_OR_PARTITION if it does not exist.
        """
        return self.describe_topics([name])[0]

    def describe_topics(self, names: Sequence[str]) -> list[TopicDescription]:
        """Describe topics in the order of `names`. Raises ProtocolError if one does not exist."""

        def attempt() -> list[TopicDescription] | ProtocolError:
            results = {topic.name: topic for topic in self._cluster.metadata(names).topics}
            descriptions: list[TopicDescription] = []
            for name in names:
                topic = results.get(name)
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if topic is None else topic.error_code
                if topic is None or code:
                    failure = protocol_error(code, f"topic '{name}'")
                    if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                        # Return the error instead of raising it, because `retry` would retry this
                        # code for a missing topic.
                        return failure
                    raise failure
                descriptions.append(describe_topic(topic))
            return descriptions

        result = self._cluster.retry("describing topics", attempt)
        if isinstance(result, ProtocolError):
            raise result
        return result

    def create_topic(
        self,
        name: str,
        partitions: int = -1,
        replication_factor: int = -1,
        configs: Mapping[str, str] | None = None,
    ) -> CreatedTopic:
        """Create one topic. A value of -1 selects the cluster's default."""
        return self.create_topics([NewTopic(name, partitions, replication_factor, configs or {})])[
            0
        ]

    def create_topics(
        self, topics: Sequence[NewTopic], *, validate_only: bool = False
    ) -> list[CreatedTopic]:
        """Create topics. After trying all of them, raise the ProtocolError of the first that
        failed."""
        created: dict[str, CreatedTopic] = {}
        # After a lost response, `Change` treats TOPIC_ALREADY_EXISTS as the first attempt's
        # success.
        creation = Change(self._cluster, ErrorCode.TOPIC_ALREADY_EXISTS)

        def attempt() -> None:
            request = CreateTopicsRequest(
                topics=[
                    _to_creatable_topic(topic) for topic in topics if topic.name not in created
                ],
                timeout_ms=self._server_timeout_ms(),
                validate_only=validate_only,
            )
            response = creation.ask(ApiKey.CREATE_TOPICS, request, CreateTopicsResponse)
            failures: list[ProtocolError] = []
            for result in response.topics:
                if result.error_code and not creation.was_made(result.error_code):
                    subject = f"topic '{result.name}'"
                    failures.append(
                        protocol_error(result.error_code, subject, result.error_message)
                    )
                    continue
                created[result.name] = CreatedTopic(
                    result.name, result.topic_id, result.num_partitions, result.replication_factor
                )
            if failures:
                raise failures[0]

        self._cluster.retry("creating topics", attempt)
        return [created[topic.name] for topic in topics]

    def delete_topic(self, name: str) -> None:
        """Delete one topic with its records."""
        self.delete_topics([name])

    def delete_topics(self, names: Sequence[str]) -> None:
        """Delete topics. After trying all of them, raise the ProtocolError of the first that
        failed."""
        request = DeleteTopicsRequest(topic_names=list(names), timeout_ms=self._server_timeout_ms())
        # After a lost response, `Change` treats a missing topic as the first attempt's success.
        deletion = Change(self._cluster, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

        def attempt() -> ProtocolError | None:
            response = deletion.ask(ApiKey.DELETE_TOPICS, request, DeleteTopicsResponse)
            for result in response.responses:
                if deletion.was_made(result.error_code):
                    continue
                if result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    return protocol_error(result.error_code, f"topic '{result.name}'")
                check_code(result.error_code, f"topic '{result.name}'", result.error_message)
            return None

        failure = self._cluster.retry("deleting topics", attempt)
        if failure is not None:
            if deletion.attempt_count > 1:
                mention_earlier_attempt(failure)
            raise failure

    def list_deleted_topics(self) -> list[UndeletableTopic]:
        """Return the deleted topics that are kept for an undeletion, oldest deletion first.

        Only an administrator sees those that other users have deleted.
        """
        return deleted.list_deleted(self._cluster)

    def undelete_topic(
        self, topic: UndeletableTopic, name: str | None = None, *, validate_only: bool = False
    ) -> CreatedTopic:
        """Bring back a deleted topic with its records, settings and committed offsets. Without
        `name`, it gets the name that it had.

        Raises TOPIC_ALREADY_EXISTS if another topic has the name.
        """
        # Ottla undeletes a topic if CreateTopics has this setting with the topic's id.
        new = NewTopic(name or topic.name, -1, -1, {UNDELETE: uuid_text(topic.topic_id)})
        created = self.create_topics([new], validate_only=validate_only)[0]
        # If a response is lost, the retry treats TOPIC_ALREADY_EXISTS as success. The existing
        # topic may be another one with the same name, so compare the topic ids.
        is_assumed = not validate_only and created.topic_id != topic.topic_id
        if is_assumed and self.describe_topic(new.name).topic_id != topic.topic_id:
            raise ProtocolError(
                ErrorCode.TOPIC_ALREADY_EXISTS,
                f"another topic has the name '{new.name}': undelete this one under another name",
            )
        return created

    def purge_topic(self, topic: UndeletableTopic) -> None:
        """Permanently remove the stored data of a deleted topic.

        The topic cannot be undeleted afterwards.
        """
        self.delete_topic(deleted_name(topic.name, topic.topic_id))

    def create_partitions(self, topic: str, total: int) -> None:
        """Raise a topic's number of partitions to `total`."""
        request = CreatePartitionsRequest(
            [CreatePartitionsTopic(topic, total, None)], timeout_ms=self._server_timeout_ms()
        )

        def attempt() -> None:
            response = self._cluster.ask(
                ApiKey.CREATE_PARTITIONS, request, CreatePartitionsResponse
            )
            for result in response.results:
                check_code(result.error_code, f"topic '{result.name}'", result.error_message)

        self._cluster.retry("creating partitions", attempt)

    def list_offsets(
        self, wanted: Mapping[TopicPartition, int]
    ) -> dict[TopicPartition, ListedOffset]:
        """Look up offsets by (topic, partition). Each value is a time in ms since 1970 or an
        `OffsetSpec`."""
        return list_offsets(self._cluster, wanted)

    def deletable_ends(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Return the offset below which the records of each (topic, partition) can be deleted."""
        return record_deletion.deletable_ends(self._cluster, partitions)

    def delete_records(self, before: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Delete the records below the given offset of each (topic, partition). Return the first
        offset that each partition keeps.

        `OffsetSpec.LATEST` means all records that are committed at the time of the call. The method
        returns when no live replica has the deleted records any more. It raises the ProtocolError
        of the first partition that the cluster refuses.
        """
        up_to_latest = [key for key, value in before.items() if value == OffsetSpec.LATEST]
        # Look up the ends only once: a retry must not delete records that were written in the
        # meantime.
        end_offsets = {**before, **self.deletable_ends(up_to_latest)}
        return record_deletion.delete_records(self._cluster, end_offsets, self._server_timeout_ms())

    def describe_configs(
        self, resource: ConfigResource, names: Sequence[str] | None = None
    ) -> list[ConfigEntry]:
        """Return the settings of a topic, broker or group, sorted by name: all, or those in
        `names`.
        """
        return configs.describe_configs(self._cluster, resource, names)

    def alter_configs(
        self,
        resource: ConfigResource,
        changes: Sequence[ConfigChange],
        *,
        validate_only: bool = False,
    ) -> None:
        """Change settings of one resource, all or none; see `configs.alter_configs`."""
        configs.alter_configs(self._cluster, resource, changes, validate_only=validate_only)

    def describe_quotas(
        self, of: quotas.QuotaEntity
    ) -> list[tuple[quotas.QuotaEntity, dict[str, float]]]:
        """Return the quotas that are set for the user, client id or address in `of`.

        The result includes combined quotas, such as the quota of that user with one client id. If
        `of` is empty, all quotas are returned.
        """
        return quotas.describe_quotas(self._cluster, of)

    def alter_quotas(
        self,
        entity: quotas.QuotaEntity,
        changes: Mapping[str, float | None],
        *,
        validate_only: bool = False,
    ) -> None:
        """Change the quotas of one entity: set those that have a value, remove those that are
        None."""
        quotas.alter_quotas(self._cluster, entity, changes, validate_only=validate_only)

    def describe_users(self, names: Sequence[str] | None = None) -> list[users.UserDescription]:
        """Return the users who have a password. Without `names`, all of them."""
        return users.describe_users(self._cluster, names)

    def set_password(
        self,
        user: str,
        password: str,
        *,
        mechanisms: Sequence[ScramMechanism] = tuple(ScramMechanism),
        iterations: int = ITERATIONS,
        keep_old: timedelta | None = None,
    ) -> passwords.PasswordResult:
        """Add a user, or change the user's password. The cluster receives only salted hashes.

        The user's password for any other mechanism is removed, and the connections of the old
        password end. With `keep_old`, the old password and its connections work for that time, or
        until the next change. The user's mechanisms and iterations then stay as they are.
        """
        return passwords.set_password(
            self._cluster, user, password, mechanisms, iterations, keep_old
        )

    def delete_user(self, name: str) -> None:
        """Remove a user's password, and close its connections. `remove_user` removes the rest too.

        Raises ProtocolError RESOURCE_NOT_FOUND if the user has no password.
        """
        users.delete_user(self._cluster, name)

    def remove_user(
        self, name: str, *, keep_rights: bool = False, validate_only: bool = False
    ) -> user_removal.UserRemoval:
        """Remove a user's password, own delegation tokens, allow entries and groups.

        With `keep_rights`, the entries and groups stay. So does whatever limits access, and the
        result lists it. Raises ProtocolError RESOURCE_NOT_FOUND if there is nothing to remove.
        """
        (removal,) = user_removal.plan_removals(self._cluster, [name], keep_rights=keep_rights)
        if not removal.removes:
            raise protocol_error(ErrorCode.RESOURCE_NOT_FOUND, f"user '{name}'")
        if not validate_only:
            user_removal.remove_user(self._cluster, removal)
        return removal

    def change_password(
        self,
        user: str,
        current_password: str,
        new_password: str,
        *,
        keep_old: timedelta | None = None,
    ) -> passwords.PasswordResult:
        """Change the caller's own password, which needs no right. `keep_old` is as in
        `set_password`.

        The cluster receives the current password. Raises ProtocolError UNACCEPTABLE_CREDENTIAL if
        that password is wrong.
        """
        return passwords.change_password(
            self._cluster, user, current_password, new_password, keep_old
        )

    def describe_accounts(self, names: Sequence[str] | None = None) -> list[Account]:
        """Return the user groups and the cut-off state of these users.

        Without `names`, return all users who are in a group or cut off. Names have no ``User:``
        prefix. The list is empty for Apache Kafka, and before Ottla 0.3.
        """
        return accounts.describe_accounts(self._cluster, names)

    def alter_user_groups(
        self, user: str, *, add: Iterable[str] = (), remove: Iterable[str] = ()
    ) -> None:
        """Add a user to groups, or remove it from groups. This applies to open connections too."""
        accounts.alter_groups(self._cluster, user, add, remove)

    def cut_off_user(self, user: str) -> list[int]:
        """End a user's connections, sessions and delegation tokens, and refuse its logins.

        Returns the brokers that have not confirmed it, and may still serve the user.
        """
        return accounts.set_cut_off(self._cluster, user, is_cut_off=True)

    def describe_cut_off(self, user: str) -> CutOffEffect | None:
        """Return how many connections and console sessions the cut-off of a user ended.

        Returns None if the user is not cut off, or if a broker does not know the numbers. Brokers
        keep them only in memory.
        """
        return accounts.describe_cut_off(self._cluster, user)

    def readmit_user(self, user: str) -> None:
        """Lift a user's cut-off.

        The password and the certificate work again, but tokens from before the cut-off stay
        invalid.
        """
        accounts.set_cut_off(self._cluster, user, is_cut_off=False)

    def describe_acls(self, wanted: AclFilter | None = None) -> list[Acl]:
        """Return the access control entries that a filter selects, or all entries without a filter.

        Raises ProtocolError SECURITY_DISABLED if the cluster has no authorizer.
        """
        return acls.describe_acls(self._cluster, wanted or AclFilter())

    def create_acls(self, entries: Sequence[Acl]) -> None:
        """Add access control entries. An entry that exists already is not an error."""
        acls.create_acls(self._cluster, entries)

    def delete_acls(self, filters: Sequence[AclFilter]) -> list[Acl]:
        """Remove the access control entries that any of the filters selects, and return them."""
        return acls.delete_acls(self._cluster, filters)

    def list_groups(self) -> list[GroupListing]:
        """Return the groups of all brokers, sorted by id."""
        return group_admin.list_groups(self._cluster)

    def describe_group(self, group_id: str) -> GroupDescription:
        """Describe one group of any type. An unknown group has the state ``Dead``, or raises
        GROUP_ID_NOT_FOUND if the broker supports KIP-1043."""
        return group_admin.describe_group(self._cluster, group_id)

    def committed_offsets(self, group_id: str) -> dict[TopicPartition, int]:
        """Return all offsets that a group has committed, by (topic, partition)."""
        return group_admin.committed_offsets(self._cluster, group_id)

    def set_offsets(self, group_id: str, offsets: Mapping[TopicPartition, int]) -> None:
        """Commit offsets for a group without members; see `group_admin.set_offsets`."""
        group_admin.set_offsets(self._cluster, group_id, offsets)

    def delete_offsets(self, group_id: str, partitions: Sequence[TopicPartition]) -> None:
        """Delete committed offsets.

        Raises ProtocolError GROUP_SUBSCRIBED_TO_TOPIC if a member of the group reads the topic.
        """
        group_admin.delete_offsets(self._cluster, group_id, partitions)

    def share_offsets(self, group_id: str) -> dict[TopicPartition, ShareOffset]:
        """Return the start offset and the lag of a share group, by (topic, partition)."""
        return share_admin.share_offsets(self._cluster, group_id)

    def set_share_offsets(self, group_id: str, offsets: Mapping[TopicPartition, int]) -> None:
        """Set start offsets of a share group, and create the group if it does not exist.

        The group forgets its acknowledgements and delivery counts in these partitions. Raises
        ProtocolError NON_EMPTY_GROUP or UNKNOWN_TOPIC_OR_PARTITION.
        """
        share_admin.set_share_offsets(self._cluster, group_id, offsets)

    def delete_share_offsets(self, group_id: str, topics: Sequence[str]) -> None:
        """Delete a share group's progress in whole topics. Raises ProtocolError NON_EMPTY_GROUP."""
        share_admin.delete_share_offsets(self._cluster, group_id, topics)

    def records_in_flight(
        self, group_id: str, partitions: Collection[TopicPartition]
    ) -> dict[TopicPartition, InFlight]:
        """Return the unfinished deliveries of a share group. A partition is absent if its leader
        does not respond or is not an Ottla broker. The call needs Describe and DescribeConfigs on
        the group, and Describe on the topics.
        """
        return share_admin.records_in_flight(self._cluster, group_id, partitions)

    def delete_groups(self, group_ids: Sequence[str]) -> None:
        """Delete groups with their offsets.

        Raises ProtocolError NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
        """
        group_admin.delete_groups(self._cluster, group_ids)

    def list_transactions(
        self, states: Sequence[str] = (), duration_ms: int = -1
    ) -> list[transactions.TransactionListing]:
        """Return the transactional ids of all brokers.

        If `duration_ms` is not negative, the result has only transactions that have been open for
        longer than `duration_ms`.
        """
        return transactions.list_transactions(self._cluster, states, duration_ms)

    def describe_transaction(self, transactional_id: str) -> transactions.TransactionDescription:
        """Describe a transactional id, as its coordinator knows it.

        Raises ProtocolError TRANSACTIONAL_ID_NOT_FOUND if the id is unknown.
        """
        return transactions.describe_transaction(self._cluster, transactional_id)

    def describe_producers(
        self, partitions: Sequence[TopicPartition]
    ) -> list[transactions.ActiveProducer]:
        """Return the producers that write to each partition, as its leader knows them."""
        return transactions.describe_producers(self._cluster, partitions)

    def find_hanging_transactions(
        self, producers: Sequence[transactions.ActiveProducer], older_than_ms: int
    ) -> list[transactions.ActiveProducer]:
        """Select the producers whose open transaction is unknown to every coordinator.

        A transaction that has ended since `describe_producers` is left out.
        """
        now_ms = self._options.clock.timestamp_ms()
        hanging = transactions.find_hanging(self._cluster, producers, older_than_ms, now_ms)
        # A transaction in a mirrored topic has its coordinator in the source cluster. It is unknown
        # to this cluster's coordinators, but does not hang.
        mirrored = {*filter(self.mirror_of, {producer.topic for producer in hanging})}
        return transactions.still_open(
            self._cluster, [producer for producer in hanging if producer.topic not in mirrored]
        )

    def abort_transaction(self, producer: transactions.ActiveProducer) -> None:
        """Write an abort marker for a producer's transaction in one partition."""
        transactions.abort_transaction(self._cluster, producer)

    def alter_reassignments(self, targets: Mapping[TopicPartition, Sequence[int] | None]) -> None:
        """Begin to move partitions to new replicas; None cancels a move. See
        `reassignments.alter_reassignments`."""
        reassignments.alter_reassignments(self._cluster, targets, self._server_timeout_ms())

    def cancel_reassignments(
        self, partitions: Iterable[TopicPartition]
    ) -> dict[TopicPartition, ProtocolError]:
        """Cancel moves, and return the errors of the partitions whose cancellation was refused."""
        return reassignments.cancel_reassignments(
            self._cluster, partitions, self._server_timeout_ms()
        )

    def list_reassignments(self) -> list[reassignments.OngoingReassignment]:
        """Return all reassignments in progress."""
        return reassignments.list_reassignments(self._cluster)

    def has_goals(self) -> bool:
        """Return whether the cluster supports goals for moving replicas (metadata.version 29)."""
        return moves.has_goals(self._cluster)

    def set_goals(
        self, goals: Sequence[Goal], *, rate: int | None = None, validate_only: bool = False
    ) -> list[planner.Change]:
        """Set goals for the placement of replicas, and return the planned moves.

        Either all goals are set or none. `rate` is in bytes per second.
        """
        return moves.set_goals(self._cluster, goals, rate, validate_only)

    def withdraw_goals(
        self, topics: Sequence[str] = (), *, validate_only: bool = False
    ) -> list[Goal]:
        """Withdraw the goals that move `topics`, or all. Moves that have begun continue."""
        return moves.withdraw_goals(self._cluster, topics, validate_only)

    def reassign(
        self,
        targets: Mapping[TopicPartition, Sequence[int]],
        *,
        rate: int | None = None,
        validate_only: bool = False,
    ) -> list[planner.Change]:
        """Begin to move partitions to the `targets` replicas, and return the changes.

        Either all moves begin or none. `rate` limits these moves, in bytes per second.
        """
        return moves.reassign(self._cluster, targets, rate, validate_only)

    def move_status(self) -> MoveStatus:
        """Return the goals that operators have set, and what the goals and moves wait for."""
        return moves.status(self._cluster)

    def move_losses(self, broker_id: int) -> list[Loss]:
        """Return the moves that wait because this broker may have the only copy of some records."""
        return moves.losses(self._cluster, broker_id)

    def give_up_replicas(
        self, broker_id: int, partitions: Sequence[TopicPartition], *, validate_only: bool = False
    ) -> None:
        """Accept the possible data loss that `move_losses` reports, so that the waiting moves can
        finish.
        """
        moves.give_up(self._cluster, broker_id, partitions, validate_only)

    def broker_holdings(self, broker_id: int) -> Holdings:
        """Return the replicas of a broker, including those of topics that the user may not see."""
        return moves.holdings(self._cluster, broker_id)

    def describe_log_directories(
        self, broker_ids: Iterable[int], *, timeout_ms: int | None = None
    ) -> dict[int, list[reassignments.LogDirectoryDescription]]:
        """Return the log directories of each broker, with the size of every log. `timeout_ms` is
        the deadline for each broker, instead of the client's deadline for an operation.
        """
        return reassignments.describe_log_directories(self._cluster, broker_ids, timeout_ms)

    def move_between_disks(
        self, broker_id: int, paths: Mapping[TopicPartition, str]
    ) -> dict[TopicPartition, ProtocolError]:
        """Begin to move a broker's replicas to these log directories of the same broker.

        Naming the directory that has a replica cancels its move. Returns the error of each
        partition that the broker has refused. `describe_log_directories` shows the progress.
        """
        return reassignments.move_between_disks(self._cluster, broker_id, paths)

    def elect_leaders(
        self, partitions: Collection[TopicPartition] | None = None, *, unclean: bool = False
    ) -> dict[TopicPartition, ProtocolError | None]:
        """Elect leaders. Return the error of each election, or None if it succeeded.

        If `partitions` is None, this covers all partitions that need an election.
        """
        return reassignments.elect_leaders(
            self._cluster, partitions, unclean=unclean, timeout_ms=self._server_timeout_ms()
        )

    def unregister_broker(self, broker_id: int) -> None:
        """Remove a broker that is stopped for good from the cluster's metadata."""
        reassignments.unregister_broker(self._cluster, broker_id)

    def describe_levels(self) -> Mapping[int, features.BrokerLevels]:
        """Return the software version and the metadata.version levels of every running broker, by
        id.
        """
        return features.describe_levels(self._cluster)

    def describe_controller_levels(
        self, node_ids: Iterable[int]
    ) -> Mapping[int, features.NodeLevels]:
        """Return the software version and the metadata.version levels of controllers, by id.

        This is for controllers that are not brokers. Controllers that no broker knows are absent.
        """
        return features.describe_controller_levels(self._cluster, node_ids)

    def finalize_level(self, level: int, *, validate_only: bool = False) -> None:
        """Raise metadata.version to `level`, which cannot be undone.

        If some nodes do not support the level, ProtocolError INVALID_UPDATE_VERSION names them.
        """
        features.finalize_level(
            self._cluster, level, self._server_timeout_ms(), validate_only=validate_only
        )

    def describe_quorum(self) -> QuorumDescription:
        """Return the voters and observers of the controller quorum, and how much of the log each of
        them has.
        """
        return quorum.describe_quorum(self._cluster)

    def add_voter(
        self,
        node_id: int,
        directory_id: Uuid,
        raft: tuple[str, int],
        internal: tuple[str, int] | None = None,
    ) -> None:
        """Make a running controller a voter of the quorum, once it has caught up.

        `raft` and `internal` are the addresses at which other nodes reach its listeners. Raises
        ProtocolError DUPLICATE_VOTER if the node is a voter already.
        """
        quorum.add_voter(
            self._cluster, node_id, directory_id, raft, internal, self._server_timeout_ms()
        )

    def remove_voter(self, node_id: int, directory_id: Uuid | None = None) -> None:
        """Remove a voter from the quorum, whether it runs or not.

        If `directory_id` is given, the voter must have that directory id. Raises ProtocolError
        VOTER_NOT_FOUND if there is no such voter, and INVALID_REQUEST if no majority of the
        remaining voters responds.
        """
        quorum.remove_voter(self._cluster, node_id, directory_id)

    def backup_status(self) -> BackupStatus:
        """Return the state of the cluster's archive.

        All methods about the archive raise ProtocolError INVALID_CONFIG if the cluster has no
        archive, and KAFKA_STORAGE_ERROR if its store fails.
        """
        return backup.status(self._cluster)

    def list_restore_points(self, cluster_id: str | None = None) -> list[RestorePoint]:
        """Return the restore points of one cluster or of all. Each cluster's oldest comes first."""
        return backup.list_points(self._cluster, cluster_id)

    def create_restore_point(
        self, name: str, *, validate_only: bool = False
    ) -> RestorePoint | None:
        """Upload all acknowledged records, and keep them as a restore point that does not expire.

        Returns None with `validate_only`. Raises ProtocolError DUPLICATE_RESOURCE if the name is
        taken.
        """
        return backup.create_point(self._cluster, name, validate_only)

    def forget_restore_point(self, name: str, *, validate_only: bool = False) -> RestorePoint:
        """Let a named restore point expire like any other.

        Raises ProtocolError RESOURCE_NOT_FOUND if no point has this name.
        """
        return backup.forget_point(self._cluster, name, validate_only)

    def prune_archive(self, *, now: bool = False, validate_only: bool = False) -> int:
        """Delete the archive's unreferenced objects, and return their number.

        With `now`, also delete the objects that `undelete_backup` could still bring back.
        """
        return backup.prune(self._cluster, now, validate_only)

    def retire_cluster(self, cluster_id: str, *, validate_only: bool = False) -> int:
        """Delete the restore points of a cluster that does not exist any more.

        The deletion is delayed by the retired cluster's ottla.archive.delete.delay.ms. Objects that
        the connected cluster still needs are kept. Returns the number of objects that are deleted
        at once, which is 0 unless the brokers run Ottla 0.3.
        """
        return backup.retire(self._cluster, cluster_id, validate_only)

    def preview_retirement(self, cluster_id: str) -> list[str]:
        """Return sentences about what `retire_cluster` would delete. Raises the same errors."""
        return backup.preview_retirement(self._cluster, cluster_id)

    def undelete_backup(self, subject: str, *, validate_only: bool = False) -> str:
        """Cancel the pending deletion of a retired cluster's backups or of a restore point.

        `subject` is the cluster's id, or the generation that identifies the restore point, or the
        point's former name. Returns a sentence that describes the result.
        """
        return backup.undelete(self._cluster, subject, validate_only)

    def take_over_archive(self, *, validate_only: bool = False) -> list[str]:
        """Let a cluster that may only read its archive write backups to it, under a new id.

        Nothing is deleted. Returns a sentence for each change.
        """
        return backup.take_over(self._cluster, validate_only)

    def repair_archive(self, *, validate_only: bool = False) -> list[str]:
        """Read the whole archive, and discard the objects that are lost or damaged.

        Brokers upload the data again if they still have it. Returns a sentence for each change.
        """
        return backup.repair(self._cluster, validate_only)

    def restore(self, request: RestoreRequest) -> RestorePlan:
        """Create topics from a restore point.

        Clients can use the topics once `restore_progress` reports them as finished.
        """
        return backup.restore(self._cluster, request)

    def restore_progress(self) -> list[TopicProgress]:
        """Return the progress of each restored topic that `release_restores` has not released.

        The sizes are summed over all replicas.
        """
        return backup.restore_progress(self._cluster)

    def release_restores(
        self, topics: Sequence[str] = (), *, validate_only: bool = False
    ) -> list[str]:
        """Let retention apply to restored topics, and return their names.

        Retention is suspended in a restored topic until this call *releases* the topic. By default,
        all topics whose restore is finished are released.
        """
        return backup.release(self._cluster, topics, validate_only)

    def confirm_clock(self, *, validate_only: bool = False) -> ClusterTime:
        """Accept a jump of the controller's clock, so that retention and expiry follow it at once.

        Returns the cluster's time before the confirmation. Its `jump_ms` is 0 if there was no jump
        to confirm.
        """
        return clock.confirm(self._cluster, validate_only)

    def healing_status(self) -> HealingStatus:
        """Return the moves that the cluster makes by itself, and what delays or blocks them."""
        return healing.status(self._cluster)

    def create_mirror(self, request: LinkRequest, *, validate_only: bool = False) -> LinkPlan:
        """Start to copy another cluster into this one. A broker tries the connection first."""
        return mirror.define(self._cluster, "create", request, validate_only)

    def update_mirror(self, request: LinkRequest, *, validate_only: bool = False) -> LinkPlan:
        """Change the fields of a link that are not None in `request`."""
        return mirror.define(self._cluster, "update", request, validate_only)

    def list_mirrors(self) -> list[Link]:
        """Return the links that copy into this cluster, without their secrets."""
        return mirror.links(self._cluster)

    def mirror_status(self, name: str, topics: Sequence[str] = ()) -> LinkStatus:
        """Return the state and the lag of a link's topics, and the clients that still use the
        source.
        """
        return mirror.status(self._cluster, name, topics)

    def mirror_of(self, topic: str) -> mirror.TopicMirror | None:
        """Return the link that keeps a topic read-only.

        Returns None if there is none, or if the user lacks DescribeConfigs on the topic.
        """
        return mirror.of_topic(self._cluster, topic)

    def verify_mirror(
        self,
        name: str,
        topics: Sequence[str] = (),
        *,
        wait_seconds: float = 15.0,
        on_progress: Callable[[int, int], None] | None = None,
    ) -> mirror.Verification:
        """Compare the topics of a mirror link with their source.

        The comparison waits up to `wait_seconds` for records that are not copied yet. `on_progress`
        receives the numbers of compared offsets and of all offsets.
        """
        return mirror.verify(self._cluster, name, topics, round(wait_seconds * 1000), on_progress)

    def pause_mirror(self, name: str, *, validate_only: bool = False) -> Link:
        """Stop copying. The topics still refuse writes."""
        return mirror.change(self._cluster, "pause", name, (), validate_only)

    def resume_mirror(
        self,
        name: str,
        topics: Sequence[str] = (),
        *,
        copy_anew: bool = False,
        validate_only: bool = False,
    ) -> Link:
        """Continue a paused link, and retry the stopped topics among `topics`.

        With `copy_anew`, each stopped topic is renamed to TOPIC.stopped-ID, and the link copies the
        topic again under its original name.
        """
        return mirror.change(self._cluster, "resume", name, topics, validate_only, copy_anew)

    def promote_mirror(
        self,
        name: str,
        topics: Sequence[str] = (),
        *,
        allow_members: bool = False,
        keep_offsets: bool = False,
        validate_only: bool = False,
    ) -> SwitchReport:
        """Make mirrored topics writable, if they equal their source and the source is idle.

        Raises SwitchError otherwise.
        """
        return mirror.switch(
            self._cluster,
            "promote",
            name,
            topics,
            validate_only=validate_only,
            allow_members=allow_members,
            keep_offsets=keep_offsets,
        )

    def fail_over_mirror(
        self, name: str, topics: Sequence[str] = (), *, validate_only: bool = False
    ) -> SwitchReport:
        """Make mirrored topics writable without the source, and report what they may lack.

        Raises SwitchError if there are obstacles.
        """
        return mirror.switch(self._cluster, "failover", name, topics, validate_only=validate_only)

    def reverse_mirror(
        self, request: ReverseRequest, *, validate_only: bool = False
    ) -> ReverseReport:
        """Let this cluster, the former source of a mirror, copy from the promoted cluster.

        Raises SwitchError if there are obstacles.
        """
        return mirror.reverse(self._cluster, request, validate_only)

    def delete_mirror(self, name: str, *, validate_only: bool = False) -> Link:
        """Delete a link. Its topics and their records stay."""
        return mirror.change(self._cluster, "delete", name, (), validate_only)

    def scrub_status(
        self, topic: str | None = None, broker_id: int | None = None
    ) -> list[ScrubStatus]:
        """Return the scrubs and the damaged ranges of each broker.

        In the results of all methods about scrubs, a broker that cannot be asked has an `error` and
        no directories.
        """
        return self._scrub("status", topic, broker_id, validate_only=True)

    def start_scrub(
        self, topic: str | None = None, broker_id: int | None = None, *, validate_only: bool = False
    ) -> list[ScrubStatus]:
        """Let the brokers read their replicas from the disk, and repair them. Does not wait."""
        if topic is not None:
            self._cluster.topic(topic, wait_ms=1_000)
        return self._scrub("start", topic, broker_id, validate_only=validate_only)

    def stop_scrub(
        self, broker_id: int | None = None, *, validate_only: bool = False
    ) -> list[ScrubStatus]:
        """End the requested scrubs, and pause the scheduled one for a day."""
        return self._scrub("stop", None, broker_id, validate_only=validate_only)

    def reset_damage_count(
        self, broker_id: int | None = None, *, validate_only: bool = False
    ) -> list[ScrubStatus]:
        """Reset the brokers' counters of the damage that they have found on their disks."""
        return self._scrub("reset-count", None, broker_id, validate_only=validate_only)

    def give_up_damage(
        self,
        topic: str,
        partition: int,
        offset: int | None,
        *,
        force: bool = False,
        marker: str | None = None,
        validate_only: bool = False,
    ) -> list[DamagedRange]:
        """Accept the loss of the damaged range that contains `offset`.

        If `offset` is None, this applies to all damaged ranges of the partition.

        Returns the parts of the range that a last repair did not save. With `force`, this works
        even if a replica is absent. `marker` is "commit" or "abort" (the default), for a
        transaction whose lost marker no replica has read. Raises ProtocolError RESOURCE_NOT_FOUND
        if there is no such range.
        """
        return scrub.give_up(
            self._cluster,
            topic,
            partition,
            offset,
            force=force,
            marker=marker,
            validate_only=validate_only,
        )

    def _scrub(
        self, action: str, topic: str | None, broker_id: int | None, *, validate_only: bool
    ) -> list[ScrubStatus]:
        """Send a scrub action to one broker, or to all brokers if `broker_id` is None."""
        registered = [
            broker.broker_id for broker in self.describe_cluster(include_fenced=True).brokers
        ]
        return scrub.on_each(self._cluster, registered, action, topic, broker_id, validate_only)

    def _server_timeout_ms(self) -> int:
        """Return the time-out for a request, which is shorter than the client's own wait."""
        return max(1, self._options.request_timeout_ms - _DEADLINE_MARGIN_MS)


def _to_creatable_topic(topic: NewTopic) -> CreatableTopic:
    return CreatableTopic(
        name=topic.name,
        num_partitions=topic.partitions,
        replication_factor=topic.replication_factor,
        assignments=[
            CreatableReplicaAssignment(index, list(brokers))
            for index, brokers in topic.assignments.items()
        ],
        configs=[CreatableTopicConfig(name, value) for name, value in topic.configs.items()],
    )
