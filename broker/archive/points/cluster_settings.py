"""Saves a cluster's users, ACLs, quotas and settings in a backup, and restores them.

The bytes are a `Snapshot` of proto/metadata.proto with only these records, so every later release
reads them as it reads a controller's snapshot. The settings of topics are in the manifest.
Delegation tokens and the settings of single brokers belong to one cluster, and are left out.

A restore only adds: a password, a quota or a setting that the cluster already has stays.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from broker.archive.notes import OperatorNotes
from broker.archive.points.topic_defaults import BUILT_IN_DEFAULTS
from broker.control.commands import split_for_commands
from controller.decisions.user_commands import has_pair
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import SNAPSHOT_FORMAT_VERSION, decode_snapshot, record_message
from controller.metadata.state import (
    ALL_BROKERS,
    BROKER,
    CLIENT_METRICS,
    GROUP,
    MIN_INSYNC_REPLICAS,
    Account,
    AclAdded,
    ClusterState,
    ConfigsChanged,
    QuotasChanged,
    Record,
    ScramCredentialChanged,
)
from ottla.core.configs.broker_configs import POLICY_FACTOR_MIN
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.topic_configs import topic_defaults
from ottla.core.errors import ConfigError, DecodeError, ErrorCode, ProtocolError
from ottla.core.security.acls import CLUSTER_NAME, Acl, Operation, ResourceType
from ottla.core.security.authorization import AccessRules
from storage.archive.manifests import read_bytes_at_location
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.generated.archive_pb2 import Manifest
from storage.process.slicing import paced, sorted_with_pauses
lazy from broker.control.client import ControllerClient

TIMEOUT_MS: Final = 15_000
IN_FLIGHT_COMMANDS_MAX: Final = 32
"""The most commands that are in flight at once. Each account needs its own command."""
_BYTE_PRESERVING_ENCODING: Final = "latin-1"
_CONNECTIONS_PER_IP_SETTING: Final = "max.connections.per.ip"


def encode_current_settings(state: ClusterState) -> bytes:
    """Encode the settings as they are at the moment of the call. Equal settings give equal bytes.

    Inside `storage.process.slicing.Work`, the function runs in slices and lets the event loop run
    between them.
    """
    return encode(_settings_records(state))


def encode(records: Iterable[Record]) -> bytes:
    """Encode records as a snapshot. The bytes do not depend on the order of the records."""
    # Protobuf reads concatenated messages as one message.
    parts = [
        pb.Snapshot(records=[record_message(record)])
        .SerializeToString(deterministic=True)
        .decode(_BYTE_PRESERVING_ENCODING)
        for record in paced(records)
    ]
    version = pb.Snapshot(format_version=SNAPSHOT_FORMAT_VERSION).SerializeToString()
    return version + "".join(sorted_with_pauses(parts)).encode(_BYTE_PRESERVING_ENCODING)


def _settings_records(state: ClusterState) -> Iterator[Record]:
    configs, quotas = state.configs.copy(), state.quotas.copy()
    credentials, acls = state.scram_credentials.copy(), state.acls.copy()
    accounts = state.accounts.copy()
    for (kind, name), values in configs.items():
        if kind in (GROUP, CLIENT_METRICS) or (kind, name) == (BROKER, ALL_BROKERS):
            yield ConfigsChanged(kind, name, values)
    for entity, limits in quotas.items():
        yield QuotasChanged(entity, limits)
    for (user, mechanism), credential in credentials.items():
        yield ScramCredentialChanged(user, mechanism, credential)
    yield from accounts.values()
    yield from map(AclAdded, acls)


def decode(key: str, data: bytes) -> ClusterState:
    """Decode `data`, the object `key`, into a state that has only the settings.

    This function blocks. Raises ArchiveError.
    """
    try:
        state, *_ = decode_snapshot(data)
    except (DecodeError, ValueError) as error:
        raise DamagedObject(key, f"has no valid settings: {error}") from error
    except ConfigError as error:
        raise ArchiveError(f"a newer release wrote the object {key}; use that release") from error
    return state


async def read(store: Store, manifest: Manifest) -> ClusterState:
    """Return a restore point's settings, or an empty state if it has none. Raises ArchiveError."""
    if not (location := manifest.cluster_settings).key:
        return ClusterState()
    data = await read_bytes_at_location(store, location)
    return await asyncio.to_thread(decode, location.key, data)


async def read_topic_defaults(store: Store, manifest: Manifest) -> dict[str, str]:
    """Return the defaults of a restore point's topics.

    A point from release 0.3.0 or from Kafka has only the defaults that were set at run time.
    """
    if manifest.HasField("topic_defaults"):
        return {**BUILT_IN_DEFAULTS, **manifest.topic_defaults.values}
    with contextlib.suppress(DamagedObject):
        old = await read(store, manifest)
        return topic_defaults(old.configs.get((BROKER, ALL_BROKERS), {}))
    return {}


def missing_settings(
    old: ClusterState,
    state: ClusterState,
    broker_count: int,
    notes: OperatorNotes,
    operator: str | None = None,
) -> ClusterState:
    """Return the settings in `old` that `state` lacks, fitted to the cluster of `state`.

    `operator` is the principal that runs the restore. Its account is not restored, because its old
    groups, or an old block on the account, could lock the operator out.
    """

    def lacking[T](values: Mapping[str, T], own: Mapping[str, T]) -> dict[str, T]:
        for key, value in values.items():
            if own.get(key, value) != value:
                notes.add("This cluster keeps its own values of {}.", key)
        return {key: value for key, value in values.items() if key not in own}

    # `replay` applies one metadata record to the state.
    new = ClusterState()
    for resource, values in paced(old.configs.items()):
        if resource == (BROKER, ALL_BROKERS):
            values = _fit_to_cluster(values, broker_count, notes)
        new.replay(ConfigsChanged(*resource, lacking(values, state.configs.get(resource, {}))))
    for entity, limits in old.quotas.items():
        new.replay(QuotasChanged(entity, lacking(limits, state.quotas.get(entity, {}))))
    # If a user has another password in this cluster, none of its old credentials is restored.
    # Otherwise the old password would still work through another SCRAM mechanism.
    users_with_other_password = {
        user
        for (user, mechanism), credential in state.scram_credentials.items()
        if old.scram_credentials.get((user, mechanism)) != credential
    }
    # A pair can only be stored whole.
    users_with_incomplete_pair = {
        user
        for user, mechanism in paced(old.scram_credentials)
        if (user, mechanism) not in state.scram_credentials and has_pair(old, user)
    }
    for (user, mechanism), credential in paced(old.scram_credentials.items()):
        if user in users_with_other_password:
            notes.add("These users keep the passwords that they have in this cluster: {}.", user)
        elif (user, mechanism) not in state.scram_credentials or user in users_with_incomplete_pair:
            new.replay(ScramCredentialChanged(user, mechanism, credential))
    for principal, account in paced(old.accounts.items()):
        own = state.accounts.get(principal)
        if own is None and state.normalized_principal(principal) != state.normalized_principal(
            operator or ""
        ):
            new.replay(account)
        elif own is None or (own.groups, own.is_blocked) != (account.groups, account.is_blocked):
            notes.add("These users keep their groups and cut-offs in this cluster: {}.", principal)
    for acl in paced(old.acls):
        if acl not in state.acls:
            new.replay(AclAdded(acl))
    _note_restored_access(new, notes)
    return new


def _note_restored_access(new: ClusterState, notes: OperatorNotes) -> None:
    """Warn that the restore undoes what was revoked after the point, and name who is concerned."""
    if not (new.scram_credentials or new.accounts or new.acls):
        return
    notes.add(
        "Users and rights return as they were at the restore point, also if they were revoked "
        "since. Repeat every later removal, block, denial and change of a password before clients "
        "connect: see 'ottla user list' and 'ottla acl list'."
    )
    for user, _ in paced(new.scram_credentials):
        notes.add("These users return with the passwords that they had then: {}.", user)
    principals = {acl.principal for acl in paced(new.acls)}
    principals.update(name for name, account in paced(new.accounts.items()) if account.groups)
    for principal in paced(sorted_with_pauses([*principals])):
        notes.add("The rights or groups of these principals return: {}.", principal)


def _fit_to_cluster(
    values: Mapping[str, str], broker_count: int, notes: OperatorNotes
) -> dict[str, str]:
    """Return the brokers' default settings without values that could make this cluster unusable."""
    fitted = dict(values)
    if int(fitted.get(MIN_INSYNC_REPLICAS, 1)) > max(broker_count, 1):
        fitted[MIN_INSYNC_REPLICAS] = str(broker_count)
        notes.add(f"The default of {MIN_INSYNC_REPLICAS} is lowered to {broker_count}.")
    if int(fitted.get(POLICY_FACTOR_MIN.name, 1)) > max(broker_count, 1):
        fitted[POLICY_FACTOR_MIN.name] = str(max(broker_count, 1))
        notes.add(f"{POLICY_FACTOR_MIN.name} is lowered to {fitted[POLICY_FACTOR_MIN.name]}.")
    if fitted.get(_CONNECTIONS_PER_IP_SETTING) == "0":
        del fitted[_CONNECTIONS_PER_IP_SETTING]
        notes.add(
            f"{_CONNECTIONS_PER_IP_SETTING}=0 is left out, since it could refuse your connections."
        )
    return fitted


def check_no_operator_lockout(
    own: Iterable[Acl],
    new: Iterable[Acl],
    principal: str,
    rules: Callable[[Iterable[Acl]], AccessRules],
    groups: frozenset[str] = frozenset(),
) -> None:
    """Raise INVALID_REQUEST if adding the `new` ACLs to this cluster's `own` ACLs would take the
    right to alter the cluster away from `principal`, on any host.
    """
    before = [acl for acl in own if acl.resource is ResourceType.CLUSTER]
    after = before + [acl for acl in new if acl.resource is ResourceType.CLUSTER]
    rules_before_and_after = rules(before), rules(after)
    for host in paced({acl.host for acl in after}):
        may_before, may_after = (
            access_rules.client(principal, host, groups)
            .decide(Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)
            .is_allowed
            for access_rules in rules_before_and_after
        )
        if may_before and not may_after:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"the rights in the restore point would not let {principal} alter the cluster: "
                "restore as a user in super.users",
            )


async def apply(new: ClusterState, controller: ControllerClient) -> None:
    """Add the settings to the cluster. Raises the ProtocolError of the first refused setting."""
    # ACLs come first, so that a restored user cannot act before the ACLs that restrict it exist.
    acls = sorted(new.acls, key=lambda acl: acl.permission)  # denials first
    _raise_first_error(
        (result.code, result.message) for result in await controller.acls.create(acls, TIMEOUT_MS)
    )
    for accounts in _account_batches([*new.accounts.values()]):
        await asyncio.gather(*(_add_account(account, controller) for account in accounts))
    for (kind, name), values in new.configs.items():
        changes = [ConfigChange(key, ConfigOperation.SET, value) for key, value in values.items()]
        await controller.configs.alter(kind, name, changes, timeout_ms=TIMEOUT_MS)
    for quotas in split_for_commands([*new.quotas.items()]):
        _raise_first_error(
            await controller.quotas.alter(quotas, validate_only=False, timeout_ms=TIMEOUT_MS)
        )
    await controller.users.restore(new, TIMEOUT_MS)


def _account_batches(accounts: Sequence[Account]) -> Iterator[Sequence[Account]]:
    return (
        accounts[at : at + IN_FLIGHT_COMMANDS_MAX]
        for at in range(0, len(accounts), IN_FLIGHT_COMMANDS_MAX)
    )


async def _add_account(account: Account, controller: ControllerClient) -> None:
    change = pb.AlterAccount(
        principal=account.principal,
        join_groups=sorted(account.groups),
        is_blocked=account.is_blocked or None,
        cut_off_timestamp_ms=account.cut_off_timestamp_ms,
    )
    await controller.users.alter_account(change, TIMEOUT_MS)


def _raise_first_error(results: Iterable[tuple[ErrorCode, str | None]]) -> None:
    for code, message in results:
        if code:
            raise ProtocolError(code, f"cannot restore the cluster's settings: {message}")
