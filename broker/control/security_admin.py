"""Changes ACLs, users and delegation tokens on behalf of this broker's clients."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator, Sequence
from itertools import batched, product
from typing import Final, NamedTuple, TypeAlias

from broker.control.admin import LOCAL_METADATA_WAIT_MS
from broker.control.commands import (
    COMMAND_ITEMS_MAX,
    CommandOutcome,
    CommandSender,
    split_for_commands,
)
from broker.control.metadata_cache import MetadataCache
from controller.decisions.user_commands import has_pair
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import (
    acl_filter_message,
    acl_from_message,
    acl_message,
    scram_credential_from_message,
    scram_credential_message,
    token_from_message,
)
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, DelegationToken
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.core.levels import Level
from ottla.core.security.acls import Acl, AclFilter
from ottla.core.security.scram import ScramCredential, ScramMechanism
from storage.process.slicing import paced

COMPARISONS_MAX: Final = 200_000
"""The most comparisons of a filter with an ACL entry that one command may cause.

Larger requests are split, because the controller quorum does nothing else while it executes a
command.
"""
ScramCredentialChanges: TypeAlias = Sequence[tuple[str, int, ScramCredential | None]]
"""Changes of SCRAM credentials, each as the user, the mechanism's number and the new credential. A
credential of None removes the old one.
"""


class AclResult(NamedTuple):
    """The result for one entry to add, or for one filter."""

    code: ErrorCode
    message: str | None
    removed: tuple[Acl, ...] = ()
    """The entries that the filter selected."""


class AclAdmin:
    """Creates and deletes access control entries.

    `create` and `delete` return once every live broker has applied the change, or at the timeout.
    Both return a result for each item, in order. If a request is split and only one part fails,
    only the items of that part have the error.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def create(self, acls: Sequence[Acl], timeout_ms: int) -> list[AclResult]:
        """Add entries. Adding an entry that already exists succeeds."""
        results: list[AclResult] = []
        for part in split_for_commands(acls):
            command = pb.CreateAcls(acls=map(acl_message, part))
            results += await self._execute(pb.Command(create_acls=command), len(part), timeout_ms)
        return results

    async def delete(self, filters: Sequence[AclFilter], timeout_ms: int) -> list[AclResult]:
        """Remove the entries that the filters select.

        If the response of the controller is lost, the command is sent again, and the result lacks
        the entries that the first attempt removed.
        """
        results: list[AclResult] = []
        for part in _split_filters(filters, len(self._cache.state.acls)):
            command = pb.DeleteAcls(filters=map(acl_filter_message, part))
            results += await self._execute(pb.Command(delete_acls=command), len(part), timeout_ms)
        return results

    async def _execute(self, command: pb.Command, count: int, timeout_ms: int) -> list[AclResult]:
        try:
            outcome = await self._commands.execute(command, timeout_ms, wait_for_brokers=True)
        except ProtocolError as error:
            return [AclResult(error.code, error.message)] * count
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return [
            AclResult(
                ErrorCode(item.error_code),
                item.message or None,
                tuple(map(acl_from_message, paced(item.acls))),
            )
            for item in outcome.result.items
        ]


def _split_filters(filters: Sequence[AclFilter], entries: int) -> Iterator[Sequence[AclFilter]]:
    """Split filters so that each part is compared with at most COMPARISONS_MAX entries.

    A part has at least one filter. A filter that names a single entry counts as one comparison.
    """
    part: list[AclFilter] = []
    comparisons = 0
    for acl_filter in filters:
        cost = 1 if acl_filter.as_exact_acl() is not None else entries
        if part and (comparisons + cost > COMPARISONS_MAX or len(part) == COMMAND_ITEMS_MAX):
            yield part
            part, comparisons = [], 0
        part.append(acl_filter)
        comparisons += cost
    if part:
        yield part


class ScramUserAdmin:
    """Changes the SCRAM credentials of users on behalf of this broker's clients.

    `alter` returns once every live broker has applied the change, or at the timeout. From then on,
    the old credential authenticates nobody, unless it is kept.
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def alter(
        self,
        wanted: ScramCredentialChanges,
        timeout_ms: int,
        *,
        ends_old_logins: bool = False,
        old_expiry_timestamp_ms: int = 0,
    ) -> dict[str, tuple[ErrorCode, str | None]]:
        """Change credentials, and return (code, message) for each user.

        The changes of one user succeed together, or none does. May raise REQUEST_TIMED_OUT.
        The keyword arguments need `Level.PASSWORD_IDS` (controller/decisions/user_commands.py).
        """
        alteration = pb.AlterScramCredentials(
            ends_old_logins=ends_old_logins, old_expiry_timestamp_ms=old_expiry_timestamp_ms
        )
        for user, mechanism, credential in paced(wanted):
            if credential is None:
                alteration.deletions.add(user=user, mechanism=mechanism)
            else:
                alteration.upsertions.append(scram_credential_message(user, mechanism, credential))
        outcome = await self._commands.execute(
            pb.Command(alter_scram_credentials=alteration), timeout_ms, wait_for_brokers=True
        )
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        results = _results_by_user(alteration, outcome)
        if outcome.repeated:
            missing = self._users_with_unapplied_changes(alteration)
            for user, (code, _) in results.items():
                if code == ErrorCode.RESOURCE_NOT_FOUND and user not in missing:
                    results[user] = (ErrorCode.NONE, None)  # an earlier attempt succeeded
        return results

    async def restore(self, saved: ClusterState, timeout_ms: int) -> None:
        """Store the credentials of `saved`, so that a pair stays a pair.

        Raises the ProtocolError of the first user that the controller refuses.
        """
        has_pairs = finalized_level(self._cache.state) >= Level.PASSWORD_PAIRS
        users = dict.fromkeys(user for user, _ in paced(saved.scram_credentials))
        by_pairing: dict[bool, list[str]] = {True: [], False: []}
        for user in paced(users):
            by_pairing[has_pairs and has_pair(saved, user)].append(user)
        for is_pair, names in by_pairing.items():
            # The credentials of a user share a command.
            for part in batched(names, COMMAND_ITEMS_MAX // len(ScramMechanism), strict=False):
                changes = [
                    (*key, saved.scram_credentials[key])
                    for key in product(part, ScramMechanism)
                    if key in saved.scram_credentials
                ]
                results = await self.alter(changes, timeout_ms, ends_old_logins=is_pair)
                for code, message in results.values():
                    if code:
                        raise ProtocolError(code, message)

    async def alter_account(self, change: pb.AlterAccount, timeout_ms: int) -> list[int]:
        """Change a principal's account, and return the brokers that may not have applied the
        change.

        The result lists the registered brokers that have not acknowledged the change.

        Raises ProtocolError if the controller refuses the change
        (controller/decisions/account_commands.py) or does not respond in time (REQUEST_TIMED_OUT).
        """
        outcome = await self._commands.execute(
            pb.Command(alter_account=change), timeout_ms, wait_for_brokers=True
        )
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return [*outcome.response.unconfirmed_broker_ids]

    def _users_with_unapplied_changes(self, alteration: pb.AlterScramCredentials) -> set[str]:
        """Return the users for whom the metadata lacks some change of the command."""
        stored_credentials = {
            (user, int(mechanism)): credential
            for (user, mechanism), credential in self._cache.state.scram_credentials.items()
        }
        return {
            deletion.user
            for deletion in alteration.deletions
            if (deletion.user, deletion.mechanism) in stored_credentials
        } | {
            upsertion.user
            for upsertion in paced(alteration.upsertions)
            if stored_credentials.get((upsertion.user, upsertion.mechanism))
            != scram_credential_from_message(upsertion)
        }


def _results_by_user(
    alteration: pb.AlterScramCredentials, outcome: CommandOutcome
) -> dict[str, tuple[ErrorCode, str | None]]:
    """Return (code, message) by user. All items of a user have the same result."""
    users = [upsertion.user for upsertion in alteration.upsertions] + [
        deletion.user for deletion in alteration.deletions
    ]
    return {
        user: (ErrorCode(result.error_code), result.message or None)
        for user, result in paced(zip(users, outcome.result.items, strict=True))
    }


class DelegationTokenAdmin:
    """Creates, renews and expires delegation tokens on behalf of this broker's clients.

    Each call returns once every live broker has applied the change, or at the timeout. It raises
    ProtocolError if the controller refuses the change (controller/decisions/token_commands.py) or
    does not respond in time (REQUEST_TIMED_OUT).
    """

    def __init__(self, commands: CommandSender, cache: MetadataCache, rng: random.Random) -> None:
        self._commands = commands
        self._cache = cache
        self._rng = rng

    async def create(
        self,
        owner: str,
        *,
        requester: str,
        renewers: Sequence[str],
        lifetime_ms: int,
        timeout_ms: int,
        groups: Sequence[str] = (),
    ) -> DelegationToken:
        command = pb.CreateDelegationToken(
            token_id=uuid_text(random_uuid(self._rng)),
            owner=owner,
            requester=requester,
            renewers=renewers,
            lifetime_ms=lifetime_ms,
            groups=groups,
        )
        result = await self._execute(pb.Command(create_delegation_token=command), timeout_ms)
        return token_from_message(result)

    async def renew(self, token_id: str, principal: str, period_ms: int, timeout_ms: int) -> int:
        """Renew a token and return its new expiry, in wall time."""
        command = pb.RenewDelegationToken(
            token_id=token_id, principal=principal, period_ms=period_ms
        )
        result = await self._execute(pb.Command(renew_delegation_token=command), timeout_ms)
        return result.expiry_timestamp_ms

    async def expire(self, token_id: str, principal: str, period_ms: int, timeout_ms: int) -> int:
        """Change a token's expiry and return it, in wall time. A negative period removes
        the token."""
        command = pb.ExpireDelegationToken(
            token_id=token_id, principal=principal, period_ms=period_ms
        )
        done_if = ErrorCode.DELEGATION_TOKEN_NOT_FOUND if period_ms < 0 else None
        result = await self._execute(
            pb.Command(expire_delegation_token=command), timeout_ms, done_if
        )
        return result.expiry_timestamp_ms

    async def _execute(
        self, command: pb.Command, timeout_ms: int, done_if: ErrorCode | None = None
    ) -> pb.DelegationTokenRecord:
        outcome = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=True, done_if=done_if
        )
        with contextlib.suppress(ProtocolError):
            await self._cache.wait_offset(outcome.offset, LOCAL_METADATA_WAIT_MS)
        return outcome.result.delegation_token
