"""Decisions about delegation tokens, as in Kafka's DelegationTokenControlManager (KIP-48, KIP-373).

Before it sends a command, the broker looks up the token by the HMAC in the client's request, and
authorizes the client. The decision checks only what may have changed since then. The active
controller writes the current time into the command, so that all controllers decide alike.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import token_message
from controller.metadata.rules import check_level_for_access_control, level_too_low_message
from controller.metadata.state import ClusterState, DelegationToken, DelegationTokenRemoved, Record
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level

TOKENS_MAX: Final = 10_000
"""Limit for the tokens of a cluster. Every controller and every broker stores all of them."""
TIMESTAMP_MS_MAX: Final = 2**63 - 1


def create_delegation_token(state: ClusterState, command: pb.CreateDelegationToken) -> Decision:
    """Create a delegation token, and return it in the result.

    Raises UNSUPPORTED_VERSION, INVALID_REQUEST, DELEGATION_TOKEN_AUTHORIZATION_FAILED or
    POLICY_VIOLATION.
    """
    check_level_for_access_control(state)
    if not (command.token_id and command.owner and command.requester):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, "a delegation token needs an id, an owner and a requester"
        )
    if command.groups and (
        fault := level_too_low_message(state, Level.USER_GROUPS, "tokens of users with groups need")
    ):
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, fault)
    for principal in (command.owner, command.requester):
        # An administrator can cut a principal off, which blocks all its access.
        if not state.admits(principal):
            raise ProtocolError(
                ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED, f"{principal} is cut off"
            )
    existing = state.delegation_tokens.get(command.token_id)
    if existing is not None:  # the command is repeated
        return Decision(_token_result(existing))
    times = command.times
    removed: list[Record] = []
    if len(state.delegation_tokens) >= TOKENS_MAX:
        removed = _expired_token_removals(state, times.timestamp_ms)
        if len(state.delegation_tokens) - len(removed) >= TOKENS_MAX:
            raise ProtocolError(
                ErrorCode.POLICY_VIOLATION,
                f"the cluster has {TOKENS_MAX} delegation tokens, which is the limit: expire some",
            )
    lifetime_ms = _capped_duration_ms(times.lifetime_ms_max, command.lifetime_ms)
    max_timestamp_ms = _saturating_add(times.timestamp_ms, lifetime_ms)
    token = DelegationToken(
        command.token_id,
        command.owner,
        command.requester,
        tuple(command.renewers),
        issue_timestamp_ms=times.timestamp_ms,
        expiry_timestamp_ms=min(
            max_timestamp_ms, _saturating_add(times.timestamp_ms, times.renewal_ms_max)
        ),
        max_timestamp_ms=max_timestamp_ms,
        groups=tuple(command.groups),
    )
    return Decision(_token_result(token), [*removed, token])


def renew_delegation_token(state: ClusterState, command: pb.RenewDelegationToken) -> Decision:
    """Renew a delegation token by setting a new expiry time.

    Raises UNSUPPORTED_VERSION, DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_OWNER_MISMATCH or
    DELEGATION_TOKEN_EXPIRED.
    """
    check_level_for_access_control(state)
    token = _authorized_token(state, command)
    _check_not_expired(token, command.times)
    period_ms = _capped_duration_ms(command.times.renewal_ms_max, command.period_ms)
    return _set_expiry(token, _saturating_add(command.times.timestamp_ms, period_ms))


def expire_delegation_token(state: ClusterState, command: pb.ExpireDelegationToken) -> Decision:
    """Set a token's expiry time, or remove the token. Raises the errors of
    `renew_delegation_token`.

    A negative `period_ms` removes the token. The broker found the token before it sent the command,
    so a missing token was removed a moment ago, perhaps by an earlier attempt of the same request.
    To remove it again is a success.
    """
    check_level_for_access_control(state)
    now_ms = command.times.timestamp_ms
    if command.period_ms < 0:
        removed = pb.DelegationTokenRecord(token_id=command.token_id, expiry_timestamp_ms=now_ms)
        result = pb.Result(delegation_token=removed)
        if command.token_id not in state.delegation_tokens:
            return Decision(result)
        return Decision(
            result, [DelegationTokenRemoved(_authorized_token(state, command).token_id)]
        )
    token = _authorized_token(state, command)
    _check_not_expired(token, command.times)
    return _set_expiry(token, _saturating_add(now_ms, command.period_ms))


def remove_expired_tokens(state: ClusterState, command: pb.RemoveExpiredTokens) -> Decision:
    return Decision(pb.Result(), _expired_token_removals(state, command.timestamp_ms))


def _expired_token_removals(state: ClusterState, timestamp_ms: int) -> list[Record]:
    """Return the records that remove all expired tokens."""
    return [
        DelegationTokenRemoved(token.token_id)
        for token in state.delegation_tokens.values()
        if token.expired(timestamp_ms)
    ]


def _authorized_token(
    state: ClusterState, command: pb.RenewDelegationToken | pb.ExpireDelegationToken
) -> DelegationToken:
    """Return the token if the principal of the command may change it.

    Raises DELEGATION_TOKEN_NOT_FOUND or DELEGATION_TOKEN_OWNER_MISMATCH.
    """
    token = state.delegation_tokens.get(command.token_id)
    if token is None:
        raise ProtocolError(
            ErrorCode.DELEGATION_TOKEN_NOT_FOUND, "there is no such delegation token"
        )
    if command.principal not in (token.owner, *token.renewers):
        raise ProtocolError(
            ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH,
            f"{command.principal} is neither the owner nor a renewer of the delegation token",
        )
    return token


def _check_not_expired(token: DelegationToken, times: pb.TokenTimes) -> None:
    if token.expired(times.timestamp_ms):
        raise ProtocolError(
            ErrorCode.DELEGATION_TOKEN_EXPIRED, "the delegation token has expired: create another"
        )


def _set_expiry(token: DelegationToken, timestamp_ms: int) -> Decision:
    """Return the decision that sets the token's expiry to this time, or to its maximum if that is
    earlier.
    """
    changed = replace(token, expiry_timestamp_ms=min(token.max_timestamp_ms, timestamp_ms))
    return Decision(_token_result(changed), [changed])


def _token_result(token: DelegationToken) -> pb.Result:
    return pb.Result(delegation_token=token_message(token))


def _capped_duration_ms(limit_ms: int, wanted_ms: int) -> int:
    """Return `wanted_ms`, but at most `limit_ms`. A value of 0 or less asks for the limit."""
    return min(limit_ms, wanted_ms) if wanted_ms > 0 else limit_ms


def _saturating_add(timestamp_ms: int, duration_ms: int) -> int:
    return min(timestamp_ms + duration_ms, TIMESTAMP_MS_MAX)
