"""Serves the admin requests for user accounts (`ottla.protocol.calls.user`).

They manage a user's groups, change passwords, and *cut a user off*, which ends and blocks all of
the user's access. Each request needs:

to describe users                    Describe on the cluster, or nothing for oneself
to change groups, or cut a user off  Alter on the cluster, as for passwords
to change one's own password         the current password
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.api.security.sasl.credentials import CredentialLookup, KeyDeriver
from broker.api.security.sasl.exchange import AuthenticationFailed, AuthenticationUnavailable
from broker.api.security.sasl.plain import PlainExchange
from broker.control.commands import await_controller
from controller.decisions.account_commands import GROUPS_PER_PRINCIPAL_MAX
from controller.decisions.bounds import check_item_count
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.accounts import USERS, Account
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.calls import table
from ottla.protocol.calls.user import PasswordChange, UserChange, UserSelection, UserStatus
from storage.process.slicing import Work, paced

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices
    from broker.api.security.session import Session
    from controller.metadata.state import ClusterState

CONTROLLER_TIMEOUT_MS: Final = 15_000
WRONG_PASSWORD_DELAY_MS: Final = 100
"""The base of the delay that slows a client which sends wrong current passwords."""
QUEUED_PASSWORD_CHANGES_MAX: Final = 32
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
    is_own = len(names) == 1 and f"User:{names[0]}" == session.principal
    if not is_own and not PermissionChecker(
        services.authorizer, session, _DESCRIBE_CLUSTER_ACCESS
    ).covers(CLUSTER_NAME):
        raise ProtocolError(  # released clients recognize Ottla by the name in this message
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED, f"{USERS} needs Describe on the cluster"
        )
    check_item_count(names, "users")
    state, effects = services.metadata.state, services.closed_by_user_block.by_principal
    names = names or [principal.removeprefix("User:") for principal in state.accounts]
    return tuple(
        UserStatus.of(_describe_account(state, name), effects.get(f"User:{name}"))
        for name in paced(names)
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
    code, message = (
        await await_controller(
            services.controller.users.alter(upsertions, CONTROLLER_TIMEOUT_MS),
            CONTROLLER_TIMEOUT_MS,
        )
    )[name]
    if code:
        raise ProtocolError(code, message)
    return ()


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


def _credential_error(why: str) -> ProtocolError:
    return ProtocolError(ErrorCode.UNACCEPTABLE_CREDENTIAL, why)


HANDLERS = (
    CallHandler(table.USER_DESCRIBE, describe),
    CallHandler(table.USER_ALTER, alter),
    CallHandler(table.USER_CHANGE_PASSWORD, change_password),
)
