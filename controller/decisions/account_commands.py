"""Decisions about the groups of principals, and about cutting principals off.

An *account* stores a principal's groups and its cut-off. A *cut-off* blocks all access of a
principal until an administrator lifts it. The account keeps the timestamp of a lifted cut-off, so
that sessions and tokens from before that time never become valid again (`ClusterState.admits`).
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import level_too_low_message
from controller.metadata.state import Account, ClusterState, DelegationTokenRemoved, Record
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level

ACCOUNTS_MAX: Final = 100_000
"""The most accounts in a cluster, since every node stores all of them. Adding a user to a group
creates an account only below half of this limit, so that room remains for cut-offs.
"""
GROUPS_PER_PRINCIPAL_MAX: Final = 100
"""The most groups that one principal can be in."""
GROUP_NAME_CHARACTERS_MAX: Final = 255
PRINCIPAL_CHARACTERS_MAX: Final = 2_048
"""The longest name of a principal. The subject of a certificate can be much longer than a user
name.
"""
_SELF_CUT_OFF_MESSAGE: Final = (
    "you cannot cut yourself off, since you could not undo it: use another administrator"
)


def alter_account(state: ClusterState, command: pb.AlterAccount) -> Decision:
    """Change the groups of a principal, cut the principal off, or lift its cut-off.

    Raises UNSUPPORTED_VERSION, CLUSTER_AUTHORIZATION_FAILED, POLICY_VIOLATION or INVALID_REQUEST.
    """
    if (
        fault := level_too_low_message(
            state, Level.USER_GROUPS, "groups of users and cut-offs need"
        )
    ) is not None:
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)
    if not state.admits(command.requester):  # two administrators cannot cut each other off
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "you have been cut off")
    before = state.account(command.principal)
    groups = before.groups.union(command.join_groups).difference(command.leave_groups)
    if len(groups) > GROUPS_PER_PRINCIPAL_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"a user can be in at most {GROUPS_PER_PRINCIPAL_MAX} groups",
        )
    timestamp_ms = max(before.cut_off_timestamp_ms, command.cut_off_timestamp_ms)
    account = replace(before, groups=groups, cut_off_timestamp_ms=timestamp_ms)
    records: list[Record] = []
    if command.is_blocked:
        key = state.normalized_principal(command.principal)
        if (
            command.requester != command.principal
            and state.normalized_principal(command.requester) == key
        ):
            raise ProtocolError(ErrorCode.INVALID_REQUEST, _SELF_CUT_OFF_MESSAGE)
        timestamp_ms = max(timestamp_ms, state.cut_off_timestamp_ms(command.principal))
        # Each cut-off gets a later timestamp than the previous one, whatever the clock says.
        timestamp_ms = max(command.timestamp_ms, timestamp_ms + 1)
        account = replace(account, is_blocked=True, cut_off_timestamp_ms=timestamp_ms)
        # Remove every delegation token in which the principal has any role. The requester and the
        # renewers of a token can read its secret, as its owner can.
        records += [
            DelegationTokenRemoved(token.token_id)
            for token in state.delegation_tokens.values()
            if key in map(state.normalized_principal, token.principals)
        ]
    # An explicit False lifts the cut-off, also for other spellings of an email address.
    elif command.HasField("is_blocked"):
        account = replace(account, is_blocked=False)
        records += [
            replace(other, is_blocked=False)
            for other in state.cut_off_accounts(command.principal)
            if other.is_blocked and other.principal != command.principal
        ]
    if account == before:
        return Decision(pb.Result(), records)
    if command.principal not in state.accounts:
        records += _account_eviction_records(
            state, ACCOUNTS_MAX if command.is_blocked else ACCOUNTS_MAX // 2
        )
    return Decision(pb.Result(), [*records, account])


def _account_eviction_records(state: ClusterState, accounts_max: int) -> list[Record]:
    """Return the records that make space for one more account.

    At the limit, they remove the oldest lifted cut-off. Raises POLICY_VIOLATION if there is none.
    """
    if len(state.accounts) < accounts_max:
        return []
    lifted = [
        account for account in state.accounts.values() if not (account.is_blocked or account.groups)
    ]
    if not lifted:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"{accounts_max} users have groups or are cut off, which is the limit",
        )
    # The record of an empty account removes that account.
    return [Account(min(lifted, key=lambda account: account.cut_off_timestamp_ms).principal)]


def validate_account_change(command: pb.AlterAccount) -> None:
    """Raise INVALID_REQUEST for a change that is wrong in every cluster."""
    if (fault := _change_fault(command)) is not None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)


def _change_fault(command: pb.AlterAccount) -> str | None:
    kind, _, name = command.principal.partition(":")
    if kind != "User" or not 1 <= len(name) <= PRINCIPAL_CHARACTERS_MAX:
        return f"a user is User:NAME, with 1 to {PRINCIPAL_CHARACTERS_MAX} characters in the name"
    if name == "*":
        return "* does not stand for all users here: name one user"
    if command.is_blocked and name == "ANONYMOUS":
        return "ANONYMOUS is every client that does not log in: require a login on its listener"
    if command.is_blocked and command.principal == command.requester:
        return _SELF_CUT_OFF_MESSAGE
    if max(len(command.join_groups), len(command.leave_groups)) > GROUPS_PER_PRINCIPAL_MAX:
        return f"a change names at most {GROUPS_PER_PRINCIPAL_MAX} groups"
    for group in (*command.join_groups, *command.leave_groups):
        is_plain = group.isprintable() and group == group.strip() and group != "*"
        if not (is_plain and 1 <= len(group) <= GROUP_NAME_CHARACTERS_MAX):
            return (
                f"{group[:GROUP_NAME_CHARACTERS_MAX]!r} cannot name a group: use 1 to "
                f"{GROUP_NAME_CHARACTERS_MAX} printable characters without spaces at the ends, "
                "and not *"
            )
    return None
