"""The four APIs of delegation tokens (keys 38–41, KIP-48), with tokens for others (KIP-373).

A client that has not authenticated gets DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, and so does a client
that authenticated with a token: nobody can prolong its access by a chain of tokens. Without
`delegation.token.secret.key` the error is DELEGATION_TOKEN_AUTH_DISABLED.

Unlike in Kafka, a delegation token expires no later than the OAuth token or the certificate with
which its creator logged in, and a super user may renew and expire every token.

Versions from 3 on name the owner and the requester of a token separately.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.delegation_tokens import DelegationTokens
from broker.api.security.permissions import PermissionChecker
from broker.api.security.session import Session
from broker.control.commands import await_controller
from controller.decisions.bounds import check_item_count
from controller.metadata.state import DelegationToken
from ottla.core.clock import Clock, client_timestamp_ms
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.authorization import Rule
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.create_delegation_token_response import CreateDelegationTokenResponse
from ottla.protocol.messages.describe_delegation_token_request import (
    DescribeDelegationTokenRequest,
)
from ottla.protocol.messages.describe_delegation_token_response import (
    DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
    DescribeDelegationTokenResponse,
)
from ottla.protocol.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.protocol.messages.expire_delegation_token_response import ExpireDelegationTokenResponse
from ottla.protocol.messages.renew_delegation_token_request import RenewDelegationTokenRequest
from ottla.protocol.messages.renew_delegation_token_response import RenewDelegationTokenResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 30_000
"""How long a response waits for the controller. The requests have no time-out of their own."""
_NO_TIMESTAMP: Final = -1
_CREATE_FOR_OTHERS_ACCESS: Final = RequiredAccess(
    Operation.CREATE_TOKENS,
    ResourceType.USER,
    checked_by_handler=True,
    note="Tokens for other users.",
)
_DESCRIBE_TOKEN_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.DELEGATION_TOKEN,
    checked_by_handler=True,
    omits_unauthorized=True,
    note="Tokens of other users. One of the two rights is enough.",
)
_DESCRIBE_USER_TOKENS_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE_TOKENS,
    ResourceType.USER,
    checked_by_handler=True,
    omits_unauthorized=True,
    note="Tokens of other users.",
)


async def create(
    services: BrokerServices, context: RequestContext, request: CreateDelegationTokenRequest
) -> CreateDelegationTokenResponse:
    requester = context.session.principal
    owner = requester
    if request.owner_principal_name:
        owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
    response = CreateDelegationTokenResponse(
        issue_timestamp_ms=_NO_TIMESTAMP,
        expiry_timestamp_ms=_NO_TIMESTAMP,
        max_timestamp_ms=_NO_TIMESTAMP,
    )
    response.principal_type, _, response.principal_name = owner.partition(":")
    if context.api_version >= 3:
        kind, _, name = requester.partition(":")
        response.token_requester_principal_type = kind
        response.token_requester_principal_name = name
    try:
        _check_token_requests_allowed(context)
        if owner != requester:
            PermissionChecker(
                services.authorizer, context.session, _CREATE_FOR_OTHERS_ACCESS
            ).check(owner)
        check_item_count(request.renewers, "renewers")
        renewers = [
            f"{renewer.principal_type}:{renewer.principal_name}" for renewer in request.renewers
        ]
        _check_principal_types(owner, *renewers)
        tokens = _token_service_or_raise(services)
        creation = services.controller.tokens.create(
            owner,
            requester=requester,
            renewers=renewers,
            lifetime_ms=_capped_token_lifetime_ms(
                context.session, request.max_lifetime_ms, services.clock
            ),
            groups=sorted(context.session.groups) if owner == requester else (),
            timeout_ms=CONTROLLER_TIMEOUT_MS,
        )
        token = await await_controller(creation, CONTROLLER_TIMEOUT_MS)
    except ProtocolError as error:
        response.error_code = int(error.code)
        return response
    response.issue_timestamp_ms = token.issue_timestamp_ms
    response.expiry_timestamp_ms = token.expiry_timestamp_ms
    response.max_timestamp_ms = token.max_timestamp_ms
    response.token_id = token.token_id
    response.hmac = tokens.hmac_of(token.token_id)
    return response


async def renew(
    services: BrokerServices, context: RequestContext, request: RenewDelegationTokenRequest
) -> RenewDelegationTokenResponse:
    token = _token_by_hmac(services, context, request.hmac)
    principal = await _acting_principal(services, context.session, token)
    renewal = services.controller.tokens.renew(
        token.token_id, principal, request.renew_period_ms, CONTROLLER_TIMEOUT_MS
    )
    return RenewDelegationTokenResponse(
        expiry_timestamp_ms=await await_controller(renewal, CONTROLLER_TIMEOUT_MS)
    )


def renew_error_response(
    request: RenewDelegationTokenRequest, version: int, code: ErrorCode, message: str | None
) -> RenewDelegationTokenResponse:
    return RenewDelegationTokenResponse(int(code), _NO_TIMESTAMP)


async def expire(
    services: BrokerServices, context: RequestContext, request: ExpireDelegationTokenRequest
) -> ExpireDelegationTokenResponse:
    token = _token_by_hmac(services, context, request.hmac)
    principal = await _acting_principal(services, context.session, token)
    change = services.controller.tokens.expire(
        token.token_id, principal, request.expiry_time_period_ms, CONTROLLER_TIMEOUT_MS
    )
    return ExpireDelegationTokenResponse(
        expiry_timestamp_ms=await await_controller(change, CONTROLLER_TIMEOUT_MS)
    )


def expire_error_response(
    request: ExpireDelegationTokenRequest, version: int, code: ErrorCode, message: str | None
) -> ExpireDelegationTokenResponse:
    return ExpireDelegationTokenResponse(int(code), _NO_TIMESTAMP)


def describe(
    services: BrokerServices, context: RequestContext, request: DescribeDelegationTokenRequest
) -> DescribeDelegationTokenResponse:
    """Describe the tokens that involve the requested principals, or all tokens.

    A client receives the tokens of which it is the owner, the requester or a renewer, and the
    tokens that ACLs let it describe.
    """
    _check_token_requests_allowed(context)
    tokens = _token_service_or_raise(services)
    owners = None
    if request.owners is not None:
        owners = {
            f"{owner.principal_type}:{owner.principal_name}" for owner in paced(request.owners)
        }
    session = context.session
    may_describe_token = PermissionChecker(services.authorizer, session, _DESCRIBE_TOKEN_ACCESS)
    may_describe_owner = PermissionChecker(
        services.authorizer, session, _DESCRIBE_USER_TOKENS_ACCESS
    )
    described = []
    for token in paced(list(services.metadata.state.delegation_tokens.values())):
        if owners is not None and owners.isdisjoint(token.principals):
            continue
        involves_client = session.principal in token.principals
        if (
            involves_client
            or may_describe_token.covers(token.token_id)
            or may_describe_owner.covers(token.owner)
        ):
            hmac = tokens.hmac_of(token.token_id)
            described.append(_description(token, hmac, context.api_version))
    return DescribeDelegationTokenResponse(tokens=described)


def _capped_token_lifetime_ms(session: Session, wanted_ms: int, clock: Clock) -> int:
    """Limit the requested lifetime to the time that the client's own credential has left.

    A lifetime of 0 or less means as long as possible.
    """
    if session.sasl is None:  # without SASL, the session expires when its certificate does
        left_ms = None if session.expires_ms is None else session.expires_ms - clock.now_ms()
    else:  # use the credential's expiry; connections.max.reauth.ms may end the session earlier
        proof = session.sasl.proof
        end_ms = None if proof is None else proof.expires_timestamp_ms
        left_ms = None if end_ms is None else end_ms - client_timestamp_ms(clock)
    if left_ms is None or 0 < wanted_ms < left_ms:
        return wanted_ms
    return max(left_ms, 1)


async def _acting_principal(
    services: BrokerServices, session: Session, token: DelegationToken
) -> str:
    """Return the principal to name to the controller. A super user acts as the token's owner."""

    def is_super_user() -> bool:
        right = (Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)
        return services.authorizer.decide(session, *right).rule is Rule.SUPER_USER

    if session.principal not in (token.owner, *token.renewers) and is_super_user():
        # The client may just have been removed from a group of super users. Check again with the
        # controller's latest metadata (forwarded.py).
        await services.controller.catch_up.wait(CONTROLLER_TIMEOUT_MS)
        if is_super_user():
            return token.owner
    return session.principal


def _check_token_requests_allowed(context: RequestContext) -> None:
    """Refuse a client that has not authenticated, or has authenticated with a delegation token."""
    session = context.session
    if session.mechanism is None or session.by_token:
        raise ProtocolError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)


def _check_principal_types(*principals: str) -> None:
    """Raise INVALID_PRINCIPAL_TYPE for a principal that no client can authenticate as."""
    for principal in principals:
        kind, _, name = principal.partition(":")
        if kind != "User" or not name:
            raise ProtocolError(ErrorCode.INVALID_PRINCIPAL_TYPE)


def _token_service_or_raise(services: BrokerServices) -> DelegationTokens:
    if services.tokens is None:
        raise ProtocolError(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
    return services.tokens


def _token_by_hmac(
    services: BrokerServices, context: RequestContext, hmac: bytes
) -> DelegationToken:
    """Return the token that a renewal or expiry request names by its HMAC."""
    _check_token_requests_allowed(context)
    token = _token_service_or_raise(services).find_by_hmac(hmac)
    if token is None:
        raise ProtocolError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
    return token


def _description(token: DelegationToken, hmac: bytes, version: int) -> DescribedDelegationToken:
    described = DescribedDelegationToken(
        issue_timestamp=token.issue_timestamp_ms,
        expiry_timestamp=token.expiry_timestamp_ms,
        max_timestamp=token.max_timestamp_ms,
        token_id=token.token_id,
        hmac=hmac,
    )
    described.principal_type, _, described.principal_name = token.owner.partition(":")
    if version >= 3:
        kind, _, name = token.requester.partition(":")
        described.token_requester_principal_type = kind
        described.token_requester_principal_name = name
    for renewer in token.renewers:
        kind, _, name = renewer.partition(":")
        described.renewers.append(DescribedDelegationTokenRenewer(kind, name))
    return described


HANDLERS = (
    HandlerSpec(ApiKey.CREATE_DELEGATION_TOKEN, 1, 3, create, access=(_CREATE_FOR_OTHERS_ACCESS,)),
    HandlerSpec(ApiKey.RENEW_DELEGATION_TOKEN, 1, 2, renew, renew_error_response, access=()),
    HandlerSpec(ApiKey.EXPIRE_DELEGATION_TOKEN, 1, 2, expire, expire_error_response, access=()),
    HandlerSpec(
        ApiKey.DESCRIBE_DELEGATION_TOKEN,
        1,
        3,
        describe,
        access=(_DESCRIBE_TOKEN_ACCESS, _DESCRIBE_USER_TOKENS_ACCESS),
        always_runs_in_time_slices=True,
    ),
)
