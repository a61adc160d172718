"""Serves the admin requests for user accounts (`ottla.protocol.calls.user`).

They manage a user's groups, change passwords, and *cut a user off*, which ends and blocks all of
the user's access. Each request needs:

to describe users                    Describe on the cluster, or nothing for oneself
to change groups, or cut a user off  Alter on the cluster, as for passwords
to remove a user's tokens            Alter on the cluster
to change one's own password         the current password
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import cache, partial
from itertools import batched
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.password_logins import sparing_requester
from broker.api.security.permissions import PermissionChecker
from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import AuthenticationFailed, AuthenticationUnavailable
from broker.api.security.sasl.plain import PlainExchange
from broker.control.commands import await_controller
from controller.decisions.account_commands import GROUPS_PER_PRINCIPAL_MAX
from controller.decisions.bounds import check_item_count
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import finalized_level, level_too_low_message
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.core.security.accounts import USERS, Account, keep_old_fault
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.calls import table
from ottla.protocol.calls.user import (
    PasswordAssignment,
    PasswordChange,
    PasswordStatus,
    UserAccess,
    UserChange,
    UserName,
    UserSelection,
    UserStatus,
)
from storage.process.slicing import Work, paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from broker.control.security_admin import ScramCredentialChanges
lazy from controller.metadata.state import ClusterState

CONTROLLER_TIMEOUT_MS: Final = 15_000
WRONG_PASSWORD_DELAY_MS: Final = 100
"""The base of the delay that slows a client which sends wrong current passwords."""
QUEUED_PASSWORD_CHANGES_MAX: Final = 32
IN_FLIGHT_COMMANDS_MAX: Final = 32
TEXT_CHARACTERS_MAX: Final = 4_096
"""The maximum length of a password or of a group's name."""
_DESCRIBE_CLUSTER_ACCESS: Final = RequiredAccess(Operation.DESCRIBE, ResourceType.CLUSTER)
_ALTER_CLUSTER_ACCESS: Final = RequiredAccess(Operation.ALTER, ResourceType.CLUSTER)


async def describe(context: CallContext, selection: UserSelection) -> tuple[UserStatus, ...]:
    return await Work(partial(user_statuses, context.services, context.session, selection.names))


def user_statuses(
    services: BrokerServices, session: Session, names: Sequence[str]
) -> tuple[UserStatus, ...]:
    """Return a status for each name. Without names, return all users with groups or a cut-off."""
    _check_may_describe(services, session, names)
    check_item_count(names, "users")
    state, effects = services.metadata.state, services.closed_by_user_block.by_principal
    names = names or [principal.removeprefix("User:") for principal in state.accounts]
    return tuple(
        UserStatus.of(_describe_account(state, name), effects.get(f"User:{name}"))
        for name in paced(names)
    )


def _check_may_describe(services: BrokerServices, session: Session, names: Sequence[str]) -> None:
    is_own = len(names) == 1 and f"User:{names[0]}" == session.principal
    if not is_own and not PermissionChecker(
        services.authorizer, session, _DESCRIBE_CLUSTER_ACCESS
    ).covers(CLUSTER_NAME):
        raise ProtocolError(  # released clients recognize Ottla by the name in this message
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED, f"{USERS} needs Describe on the cluster"
        )


def _describe_account(state: ClusterState, name: str) -> Account:
    account = state.account(f"User:{name}")
    return Account(
        name,
        tuple(sorted(account.groups)),
        not state.admits(account.principal),
        state.cut_off_timestamp_ms(account.principal) or None,
        {key: credential.iterations for key, credential in _credentials(state, name).items()},
    )


def _credentials(state: ClusterState, name: str) -> dict[ScramMechanism, ScramCredential]:
    """Return the user's SCRAM credentials by mechanism."""
    all_credentials = state.scram_credentials
    return {
        mechanism: all_credentials[name, mechanism]
        for mechanism in ScramMechanism
        if (name, mechanism) in all_credentials
    }


async def alter(context: CallContext, change: UserChange) -> tuple[int, ...]:
    """Change a user's groups or cut-off. Return the brokers that have not confirmed the change."""
    groups = (*change.join, *change.leave)
    if len(groups) > 2 * GROUPS_PER_PRINCIPAL_MAX or (not groups and change.cut_off is None):
        raise _malformed_error()
    _check_lengths_and_dry_run(context, groups)
    command = pb.AlterAccount(
        principal=f"User:{change.name}",
        requester=context.session.principal,
        join_groups=change.join,
        leave_groups=change.leave,
    )
    if change.cut_off is not None:
        command.is_blocked = change.cut_off
    users = context.services.controller.users
    return tuple(
        await await_controller(
            users.alter_account(command, CONTROLLER_TIMEOUT_MS), CONTROLLER_TIMEOUT_MS
        )
    )


def _check_lengths_and_dry_run(context: CallContext, texts: Sequence[str]) -> None:
    """Refuse texts that are too long, and dry runs, which these changes do not support."""
    if context.validate_only or any(len(text) > TEXT_CHARACTERS_MAX for text in texts):
        raise _malformed_error()


def _malformed_error() -> ProtocolError:
    return ProtocolError(
        ErrorCode.INVALID_REQUEST,
        f"the change is not valid: a user can join or leave {GROUPS_PER_PRINCIPAL_MAX} groups at "
        f"once, with values of at most {TEXT_CHARACTERS_MAX} characters",
    )


async def change_password(context: CallContext, change: PasswordChange) -> tuple[int, ...]:
    """Change a password, keeping the mechanisms and iterations that an administrator chose."""
    services, host, name = context.services, context.session.host, change.name
    if context.session.principal != f"User:{name}":
        context.check_authorized(_ALTER_CLUSTER_ACCESS, CLUSTER_NAME)
    values = {password.mechanism: password.salted for password in change.new}
    _check_lengths_and_dry_run(context, [change.current, *values.values()])
    old_credentials = _credentials(services.metadata.state, name)
    if not old_credentials:
        raise _credential_error(
            "you have no password in this cluster; an administrator can set one"
        )
    upsertions = [
        (name, int(key), _new_credential(key, values.get(key.sasl_name, ""), old.iterations))
        for key, old in old_credentials.items()
    ]
    if not await _verify_password(services, host, name, change.current):
        raise _credential_error("the current password is wrong; nothing was changed")
    # Verifying the password can take seconds. An administrator may have changed or cut off the user
    # meanwhile, and this change must not undo that.
    await services.controller.catch_up.wait(CONTROLLER_TIMEOUT_MS)
    state = services.metadata.state
    # `admits` is False for a user who is cut off.
    if _credentials(state, name) != old_credentials or not state.admits(f"User:{name}"):
        raise _credential_error("somebody has just changed this user; your change was not made")
    await _replace_password(context, name, upsertions, change.keep_old_ms)
    return ()


async def set_password(context: CallContext, assignment: PasswordAssignment) -> tuple[int, ...]:
    """Add a user, or replace a password and end its logins."""
    _check_lengths_and_dry_run(context, [assignment.name])
    _check_password_ids(context.services.metadata.state)
    mechanisms = {mechanism.sasl_name: mechanism for mechanism in ScramMechanism}
    upsertions = []
    for new in assignment.new:
        mechanism = mechanisms.get(new.mechanism)
        if mechanism is None or not 0 <= new.iterations < 1 << 31:
            raise _malformed_error()
        credential = _new_credential(mechanism, new.salted, new.iterations)
        upsertions.append((assignment.name, int(mechanism), credential))
    if not upsertions:
        raise _malformed_error()
    await _replace_password(context, assignment.name, upsertions, assignment.keep_old_ms)
    return ()


async def describe_password(context: CallContext, user: UserName) -> tuple[PasswordStatus, ...]:
    """Return how a password is hashed. Clients also use this to ask whether the cluster supports
    `set_password`, before they send a secret.
    """
    services = context.services
    _check_may_describe(services, context.session, [user.name])
    _check_password_ids(services.metadata.state)
    timestamp_ms = services.clock.timestamp_ms()
    return tuple(
        PasswordStatus(
            int(mechanism),
            stored.iterations,
            stored.salt.hex(),
            0 if stored.old is None else max(0, stored.old.expiry_timestamp_ms - timestamp_ms),
        )
        for mechanism, stored in _credentials(services.metadata.state, user.name).items()
    )


def _check_password_ids(state: ClusterState) -> None:
    if fault := level_too_low_message(state, Level.PASSWORD_IDS, "keeping an old password needs"):
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)


async def _replace_password(
    context: CallContext, name: str, upsertions: ScramCredentialChanges, keep_old_ms: int
) -> None:
    """Store a password. The logins with the old one end after `keep_old_ms`, if the cluster's level
    supports that.
    """
    services = context.services
    if fault := keep_old_fault(keep_old_ms):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)
    if keep_old_ms:
        _check_password_ids(services.metadata.state)
    with sparing_requester(context.session.sasl, upsertions, services.metadata, services.clock):
        change = services.controller.users.alter(
            upsertions,
            CONTROLLER_TIMEOUT_MS,
            ends_old_logins=finalized_level(services.metadata.state) >= Level.PASSWORD_IDS,
            old_expiry_timestamp_ms=keep_old_ms and services.clock.timestamp_ms() + keep_old_ms,
        )
        code, message = (await await_controller(change, CONTROLLER_TIMEOUT_MS))[name]
    if code:
        raise ProtocolError(code, message)


def _new_credential(mechanism: ScramMechanism, value: str, iterations: int) -> ScramCredential:
    """Build a credential from `value`, which is "salt,salted password" in hexadecimal."""
    try:
        salt, salted = map(bytes.fromhex, value.split(","))
    except ValueError:
        raise _malformed_error() from None
    if len(salted) != mechanism.key_bytes:
        raise _malformed_error()
    return ScramCredential.from_salted_password(mechanism, salted, salt, iterations)


@cache
def _password_change_queue() -> KeyDeriver:
    """Return a separate password queue, so that password changes never delay a login."""
    return KeyDeriver(QUEUED_PASSWORD_CHANGES_MAX)


async def _verify_password(services: BrokerServices, host: str, name: str, password: str) -> bool:
    """Return whether the password is right, after the delay that slows down guessing."""
    exchange = PlainExchange(CredentialLookup(services.metadata), _password_change_queue(), host)
    is_right = True
    try:
        await exchange.step(f"\0{name}\0{password}".encode(errors="replace"))
    except AuthenticationFailed:
        is_right = False
    except AuthenticationUnavailable as error:
        raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, f"{error}; try again") from None
    delay_ms = services.guesses.delay_ms(
        host,
        name,
        is_right=is_right,
        now_ms=services.clock.now_ms(),
        base_ms=WRONG_PASSWORD_DELAY_MS,
    )
    await asyncio.sleep(delay_ms / 1000)
    return is_right


async def describe_access(context: CallContext, user: UserName) -> UserAccess:
    principal, authorizer = f"User:{user.name}", context.services.authorizer
    tokens = [*context.services.metadata.state.delegation_tokens.values()]
    known = [token for token in tokens if principal in token.principals]
    rules = authorizer.rules if isinstance(authorizer, AclAuthorizer) else None
    return UserAccess(
        tuple(token.token_id for token in known if token.owner == principal),
        tuple(token.token_id for token in known if token.owner != principal),
        allow_if_no_acl=rules is not None and rules.allow_if_no_acl,
        is_super_user=rules is not None and principal in rules.super_users,
    )


async def remove_tokens(context: CallContext, user: UserName) -> tuple[int, ...]:
    """Remove the delegation tokens that a user owns, which also closes their connections."""
    _check_lengths_and_dry_run(context, [user.name])
    controller, principal = context.services.controller, f"User:{user.name}"
    await controller.catch_up.wait(CONTROLLER_TIMEOUT_MS)
    token_ids = (await describe_access(context, user)).own_tokens
    for chunk in batched(token_ids, IN_FLIGHT_COMMANDS_MAX):
        removals = (
            await_controller(
                controller.tokens.expire(token_id, principal, -1, CONTROLLER_TIMEOUT_MS),
                CONTROLLER_TIMEOUT_MS,
            )
            for token_id in chunk
        )
        await asyncio.gather(*removals)
    return ()


def _credential_error(why: str) -> ProtocolError:
    return ProtocolError(ErrorCode.UNACCEPTABLE_CREDENTIAL, why)


HANDLERS = (
    CallHandler(table.USER_DESCRIBE, describe),
    CallHandler(table.USER_ALTER, alter),
    CallHandler(table.USER_CHANGE_PASSWORD, change_password),
    CallHandler(table.USER_ROTATE_PASSWORD, change_password),
    CallHandler(table.USER_SET_PASSWORD, set_password),
    CallHandler(table.USER_DESCRIBE_PASSWORD, describe_password),
    CallHandler(table.USER_DESCRIBE_ACCESS, describe_access),
    CallHandler(table.USER_REMOVE_TOKENS, remove_tokens),
)
