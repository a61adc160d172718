"""The commands with which `ottla.testing.Cluster` empties a cluster: at `reset`, and between tests.

They write the same commands and records as the requests of an administrator, so their effects
survive restarts and failovers. They bypass the ACLs, and each is safe to repeat.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import astuple, replace

from broker.control.commands import split_for_commands
from broker.control.requests import NewTopic
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.settling import (
    WAIT_MS_MAX,
    require_running_broker,
    time_limited,
    wait_for_txn_markers,
    wait_until_coordinator_idle,
)
from broker.server.broker import Broker
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message
from controller.metadata.mirror_state import MirrorState
from controller.metadata.state import TOPIC, ClusterState, ScramCredentialChanged
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.topic_configs import DELETION_PROTECTION
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.security.acls import AclFilter
from ottla.protocol.extensions.deleted_topics import deleted_name


def read_users(node: ControlledNode) -> list[str]:
    """Return the salted credentials of all users, for `clear_metadata`."""
    credentials = require_running_broker(node).broker.services.metadata.state.scram_credentials
    return [
        record_message(ScramCredentialChanged(*key, credential)).SerializeToString().hex()
        for key, credential in credentials.items()
    ]


def hold_clients(node: ControlledNode, on: bool) -> None:
    """Start or stop delaying the requests of clients (holding.py). It persists across restarts."""
    node.hold.turn(on=on)


async def renew_topics(node: ControlledNode, names: Sequence[str]) -> list[str]:
    """Replace topics by empty ones with the same replicas and settings. A test runs this command in
    only one node.

    Returns the names of those that were replaced. A topic is not replaced if it is protected
    against deletion, or if a replica is out of sync. No topic is replaced if the cluster has a
    mirror link or an archive.
    """
    broker = require_running_broker(node).broker
    metadata, client = broker.services.metadata, broker.client
    state = metadata.state
    if state.mirror_links or node.parts.settings.archive.url:
        return []
    new_topics = {
        topic.name: NewTopic(
            topic.name,
            assignments={
                index: partition.replicas for index, partition in enumerate(topic.partitions)
            },
            configs=dict(state.configs.get((TOPIC, topic.name), {})),
        )
        for topic in state.topics.values()
        if topic.name in names and topic.name != node.parts.settings.audit.topic
        if all(len(partition.isr) == len(partition.replicas) for partition in topic.partitions)
    }
    old_ids = {state.topic_ids[name] for name in new_topics}
    async with time_limited("replace the topics"):
        results = await client.delete_topics([*new_topics], WAIT_MS_MAX)
        new = [new_topics[result.name] for result in results if result.code is ErrorCode.NONE]
        created = await client.create_topics(new, timeout_ms=WAIT_MS_MAX)
        _raise_first_error((result.code, result.message) for result in created)
        await _purge_deleted_topics(broker, lambda topic_id: topic_id in old_ids)
    return [topic.name for topic in new]


async def clear_metadata(
    node: ControlledNode, keep_topics: Sequence[str], users: Sequence[str]
) -> None:
    """Reset the metadata, and return when all brokers have applied the changes. A test runs this
    command in only one node. `users` is an earlier result of `read_users`, and lists the
    credentials to restore.
    """
    broker = require_running_broker(node).broker
    kept_topics = {*keep_topics, node.parts.settings.audit.topic or ""}
    async with time_limited("clear the metadata"):
        await _delete_mirrors(broker)
        await _gather_all(
            _delete_topics(broker, kept_topics),
            _restore_settings(broker),
            _delete_quotas(broker),
            _delete_acls(broker),
            _restore_users(broker, users),
            _delete_tokens(broker),
            _clear_accounts(broker),
        )
        # Delete again, because a client may have caused a topic's automatic creation just before
        # `hold_clients` began to delay its requests.
        await _delete_topics(broker, kept_topics)


async def clear_coordinators(node: ControlledNode) -> None:
    """Delete the groups and transactional ids that this broker coordinates."""
    broker = require_running_broker(node).broker
    async with time_limited("delete groups and transactions"):
        await _gather_all(_delete_groups(broker), _delete_transactions(broker))


async def _delete_topics(broker: Broker, kept: set[str]) -> None:
    metadata, client = broker.services.metadata, broker.client
    topics = [t for t in metadata.state.topics.values() if not t.internal and t.name not in kept]
    for topic in topics:
        if DELETION_PROTECTION in metadata.state.configs.get((TOPIC, topic.name), {}):
            await client.configs.alter(
                TOPIC, topic.name, [], replace_all=True, timeout_ms=WAIT_MS_MAX
            )
    results = await client.delete_topics([topic.topic_id for topic in topics], WAIT_MS_MAX)
    _raise_first_error((result.code, result.message) for result in results)
    await _purge_deleted_topics(broker, lambda _: True)


async def _purge_deleted_topics(broker: Broker, is_wanted: Callable[[Uuid], bool]) -> None:
    """Remove deleted topics that could still be brought back."""
    deleted = [topic for topic, _ in broker.services.metadata.state.undeletable_topics()]
    if names := [deleted_name(t.name, t.topic_id) for t in deleted if is_wanted(t.topic_id)]:
        results = await broker.client.delete_topics(names, WAIT_MS_MAX)
        _raise_first_error((result.code, result.message) for result in results)


async def _delete_mirrors(broker: Broker) -> None:
    """Delete all mirror links. Their topics become ordinary topics."""
    while links := broker.services.metadata.state.mirror_links:
        link = replace(next(iter(links.values())), is_promoted=True)
        context = (await broker.mirror.load()).context
        topics = context.state.topics_of_link(link.name)
        try:
            promoted = [replace(topic, state=MirrorState.PROMOTED) for topic in topics]
            await context.admin.change_topics(promoted, link=link)
            await context.admin.delete_link(link.name)
        except ProtocolError as error:  # the link has just changed or created a topic
            if error.code not in (ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.POLICY_VIOLATION):
                raise


async def _restore_settings(broker: Broker) -> None:
    """Remove all settings except those of topics, and reset those of the coordinators' topics."""
    configs = broker.services.metadata.state.configs
    target_configs: dict[tuple[str, str], dict[str, str]] = {
        key: {} for key in configs if key[0] != TOPIC
    }
    for topic in (broker.groups.topic, broker.transactions.topic, broker.share_coordinator.topic):
        if topic.metadata is not None:
            target_configs[TOPIC, topic.name] = topic.initial_settings
    for key, values in target_configs.items():
        if configs.get(key, {}) != values:
            changes = [ConfigChange(name, ConfigOperation.SET, values[name]) for name in values]
            await broker.client.configs.alter(
                *key, changes, replace_all=True, timeout_ms=WAIT_MS_MAX
            )


async def _delete_quotas(broker: Broker) -> None:
    quotas = broker.services.metadata.state.quotas
    for part in split_for_commands(
        [(entity, dict.fromkeys(values)) for entity, values in quotas.items()]
    ):
        _raise_first_error(
            await broker.client.quotas.alter(part, validate_only=False, timeout_ms=WAIT_MS_MAX)
        )


async def _delete_acls(broker: Broker) -> None:
    filters = [AclFilter(*astuple(acl)) for acl in broker.services.metadata.state.acls]
    _raise_first_error(
        (result.code, result.message)
        for result in await broker.client.acls.delete(filters, WAIT_MS_MAX)
    )


async def _restore_users(broker: Broker, users: Sequence[str]) -> None:
    """Make the SCRAM credentials equal to `users`, which is a result of `read_users`."""
    target = ClusterState()
    for text in users:
        target.replay(record_from_message(pb.Record.FromString(bytes.fromhex(text))))
    wanted, current = target.scram_credentials, broker.services.metadata.state.scram_credentials
    deletions = [(*key, None) for key in current if key not in wanted]
    changed_users = {key[0] for key in wanted if current.get(key) != wanted[key]}
    for part in split_for_commands(deletions):
        _raise_first_error((await broker.client.users.alter(part, WAIT_MS_MAX)).values())
    changed = ClusterState()
    for (user, mechanism), credential in wanted.items():
        if user in changed_users:
            changed.replay(ScramCredentialChanged(user, mechanism, credential))
    await broker.client.users.restore(changed, WAIT_MS_MAX)


async def _clear_accounts(broker: Broker) -> None:
    """Unblock all principals, and remove them from their groups."""
    for account in [*broker.services.metadata.state.accounts.values()]:
        if account.groups or account.is_blocked:
            change = pb.AlterAccount(
                principal=account.principal, leave_groups=account.groups, is_blocked=False
            )
            await broker.client.users.alter_account(change, WAIT_MS_MAX)


async def _delete_tokens(broker: Broker) -> None:
    for token in [*broker.services.metadata.state.delegation_tokens.values()]:
        await broker.client.tokens.expire(token.token_id, token.owner, -1, WAIT_MS_MAX)


async def _delete_groups(broker: Broker) -> None:
    runtime = broker.groups.runtime
    deletions = []
    # Nothing is awaited in this loop, so that no member can join before its group is deleted.
    for index in runtime.indexes:
        runtime.tell(index, lambda machine, turn: machine.remove_all_members(turn))
        if (machine := runtime.active_state_machine(index)) is None:
            continue
        group_ids = {*machine.groups, *machine.offsets.group_ids, *machine.pending.groups}
        deletions += [broker.groups.delete(group_id) for group_id in group_ids]
    await _gather_all(*deletions, wait_until_coordinator_idle(runtime, broker))


async def _delete_transactions(broker: Broker) -> None:
    runtime = broker.transactions.runtime
    while any(machine.transactions for machine in runtime.machines()):
        for index in runtime.indexes:
            runtime.tell(index, lambda machine, turn: machine.abort_or_forget_all(turn))
        await wait_for_txn_markers(broker)
        await asyncio.sleep(0)


async def _gather_all(*steps: Awaitable[None]) -> None:
    """Let all steps end, so that none runs during the next test. Then raise the first error."""
    for result in await asyncio.gather(*steps, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


def _raise_first_error(results: Iterable[tuple[ErrorCode, str | None]]) -> None:
    for code, message in results:
        if code is not ErrorCode.NONE:
            raise ProtocolError(code, message)
