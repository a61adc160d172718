"""Decisions about the SCRAM credentials of users (KIP-554).

All changes of a user in one command succeed together, or none does, as in Kafka. A command may
change each credential of a user once. Kafka's controller accepts only one change of a user, and so
rejects a new password for both mechanisms in one request.

A login lasts while a credential of its user has the `password_id` with which it began:

    a new credential                       a new id
    a change by Kafka's request            the same id, so that logins continue as in Kafka
    a change with `ends_old_logins`        a new id
    and with `old_expiry_timestamp_ms`     a new id, and the old one lasts until that time

Below `Level.PASSWORD_IDS`, every id is 0, and only a removal ends logins.

A *pair* is one password that Ottla stored for both mechanisms. Kafka's request replaces a single
credential, so the old password would still log in through a mechanism that nobody chose. From
`Level.PASSWORD_PAIRS` on:

    both set with `ends_old_logins`        a pair, like the credentials of a first user
    one replaced by Kafka's request        the other is removed
    one deleted                            the other stays
    set by Kafka's request                 independent, because the passwords may differ
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, TypeAlias

from controller.decisions.bounds import check_item_count
from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import scram_credential_from_message
from controller.metadata.rules import check_level_for_access_control, finalized_level
from controller.metadata.state import (
    ClusterState,
    Record,
    ScramCredentialChanged,
    ScramCredentialRemoved,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.core.security.scram import OldPassword, ScramCredential, ScramMechanism

CREDENTIALS_MAX: Final = 100_000
"""Limit for the credentials of a cluster. Every controller and every broker stores all of them."""
NAME_CHARACTERS_MAX: Final = 255
ITERATIONS_MIN: Final = 4096
"""The fewest SCRAM iterations that are accepted. Kafka's tools choose this number."""
ITERATIONS_MAX: Final = 16384
SALT_BYTES_MAX: Final = 1_024

_CredentialItem: TypeAlias = pb.ScramCredentialRecord | pb.RemoveScramCredentialRecord
_UserRecords: TypeAlias = dict[ScramMechanism, Record]
"""The changes of one user."""


def alter_scram_credentials(state: ClusterState, command: pb.AlterScramCredentials) -> Decision:
    """Set and remove credentials. Every item of a user has the same result.

    A user can fail with UNACCEPTABLE_CREDENTIAL, UNSUPPORTED_SASL_MECHANISM or RESOURCE_NOT_FOUND,
    or with DUPLICATE_RESOURCE if the command changes a credential twice. The whole command can fail
    with UNSUPPORTED_VERSION.
    """
    check_level_for_access_control(state)
    by_user: dict[str, list[_CredentialItem]] = {}
    items: list[_CredentialItem] = [*command.upsertions, *command.deletions]
    for wanted in items:
        by_user.setdefault(wanted.user, []).append(wanted)
    records: list[Record] = []
    errors: dict[str, ProtocolError] = {}
    count = len(state.scram_credentials)
    for user, user_items in by_user.items():
        try:
            changes = _credential_changes(state, user, user_items)
            if finalized_level(state) >= Level.PASSWORD_IDS:
                changes = _with_password_ids(state, user, changes, command)
            if finalized_level(state) >= Level.PASSWORD_PAIRS:
                changes = _with_pair_rules(state, user, changes, command)
            count = _credential_count_after(state, user, changes, count)
            records += changes.values()
        except ProtocolError as error:
            errors[user] = error
    result = pb.Result()
    for wanted in items:
        response = result.items.add()
        if (failed := errors.get(wanted.user)) is not None:
            response.error_code, response.message = failed.code, failed.message or ""
    return Decision(result, records)


def check_credential_change_count(command: pb.AlterScramCredentials) -> None:
    """Raise POLICY_VIOLATION for more changes than one command may contain."""
    check_item_count((*command.upsertions, *command.deletions), "credentials")


def has_pair(state: ClusterState, user: str) -> bool:
    """Return whether the credentials of `user` are one password for both mechanisms."""
    stored = (state.scram_credentials.get((user, mechanism)) for mechanism in ScramMechanism)
    return all(credential is not None and credential.is_paired for credential in stored)


def mark_pairs(
    records: Sequence[ScramCredentialChanged], level: int
) -> list[ScramCredentialChanged]:
    """Mark the credentials of each user who receives both mechanisms, if `level` has pairs.

    The records of a user must be derived from one password.
    """
    keys = {(record.user, record.mechanism) for record in records}
    return [
        replace(record, credential=replace(record.credential, is_paired=True))
        if level >= Level.PASSWORD_PAIRS
        and all((record.user, mechanism) in keys for mechanism in ScramMechanism)
        else record
        for record in records
    ]


def _credential_changes(
    state: ClusterState, user: str, items: list[_CredentialItem]
) -> _UserRecords:
    if not 1 <= len(user) <= NAME_CHARACTERS_MAX:
        raise _unacceptable_credential(
            f"the name of a user has 1 to {NAME_CHARACTERS_MAX} characters"
        )
    changes: _UserRecords = {}
    for wanted in items:
        try:
            mechanism = ScramMechanism(wanted.mechanism)
        except ValueError:
            raise ProtocolError(
                ErrorCode.UNSUPPORTED_SASL_MECHANISM,
                f"there is no SCRAM mechanism {wanted.mechanism}",
            ) from None
        if mechanism in changes:
            raise ProtocolError(
                ErrorCode.DUPLICATE_RESOURCE,
                f"the request names {mechanism.sasl_name} of '{user}' more than once",
            )
        if isinstance(wanted, pb.ScramCredentialRecord):
            _check_credential(wanted)
            credential = scram_credential_from_message(wanted)
            changes[mechanism] = ScramCredentialChanged(user, mechanism, credential)
        elif (user, mechanism) in state.scram_credentials:
            changes[mechanism] = ScramCredentialRemoved(user, mechanism)
        else:
            raise ProtocolError(
                ErrorCode.RESOURCE_NOT_FOUND,
                f"'{user}' has no {mechanism.sasl_name} credential",
            )
    return changes


def _with_password_ids(
    state: ClusterState, user: str, changes: _UserRecords, command: pb.AlterScramCredentials
) -> _UserRecords:
    """Return the changes of `user` with what decides which logins continue."""
    result: _UserRecords = {}
    for mechanism in ScramMechanism:
        before, change = state.scram_credentials.get((user, mechanism)), changes.get(mechanism)
        if isinstance(change, ScramCredentialChanged):
            credential = _successor(before, change.credential, command)
            result[mechanism] = replace(change, credential=credential)
        elif before is not None and (change is not None or command.ends_old_logins):
            if command.old_expiry_timestamp_ms:
                raise _cannot_keep_old_password()
            result[mechanism] = ScramCredentialRemoved(user, mechanism)
    return result


def _with_pair_rules(
    state: ClusterState, user: str, changes: _UserRecords, command: pb.AlterScramCredentials
) -> _UserRecords:
    """Return the changes of `user` with a new pair marked, or with a replaced pair removed."""
    upsertions = [
        change for change in changes.values() if isinstance(change, ScramCredentialChanged)
    ]
    if command.ends_old_logins:
        marked = mark_pairs(upsertions, finalized_level(state))
        return {**changes, **{record.mechanism: record for record in marked}}
    if upsertions and has_pair(state, user):
        return {
            mechanism: changes.get(mechanism, ScramCredentialRemoved(user, mechanism))
            for mechanism in ScramMechanism
        }
    return changes


def _successor(
    before: ScramCredential | None, new: ScramCredential, command: pb.AlterScramCredentials
) -> ScramCredential:
    """Return the credential to store when `new` replaces `before`."""
    if before is not None and not command.ends_old_logins:
        return replace(new, password_id=before.password_id)
    new = replace(new, password_id=int.from_bytes(hashlib.sha256(new.stored_key).digest()[:8]))
    if not command.old_expiry_timestamp_ms:
        return new
    if before is None or (before.salt, before.iterations) != (new.salt, new.iterations):
        raise _cannot_keep_old_password()
    if before == new:  # a repeated command must not displace the old password
        return before
    return replace(new, old=OldPassword(replace(before, old=None), command.old_expiry_timestamp_ms))


def _cannot_keep_old_password() -> ProtocolError:
    return _unacceptable_credential(
        "the old password cannot be kept, because it has other mechanisms, iterations or salts; "
        "if somebody has just changed it, try again"
    )


def _check_credential(wanted: pb.ScramCredentialRecord) -> None:
    if not ITERATIONS_MIN <= wanted.iterations <= ITERATIONS_MAX:
        raise _unacceptable_credential(
            f"iterations must be between {ITERATIONS_MIN} and {ITERATIONS_MAX}"
        )
    if not (wanted.salt and wanted.stored_key and wanted.server_key):
        raise _unacceptable_credential("the salt or the salted password is empty")
    if len(wanted.salt) > SALT_BYTES_MAX:
        raise _unacceptable_credential(f"a salt has at most {SALT_BYTES_MAX} bytes")


def _credential_count_after(
    state: ClusterState, user: str, changes: _UserRecords, before: int
) -> int:
    """Return the number of credentials after the changes of `user`.

    Raises UNACCEPTABLE_CREDENTIAL if the number would rise above the limit.
    """
    after = before
    for mechanism, change in changes.items():
        if isinstance(change, ScramCredentialRemoved):
            after -= 1
        elif (user, mechanism) not in state.scram_credentials:
            after += 1
    if after > max(before, CREDENTIALS_MAX):
        raise _unacceptable_credential(
            f"the cluster has {CREDENTIALS_MAX} credentials, which is the limit"
        )
    return after


def _unacceptable_credential(why: str) -> ProtocolError:
    return ProtocolError(ErrorCode.UNACCEPTABLE_CREDENTIAL, why)
