"""DescribeUserScramCredentials (key 50), version 0: for which mechanisms users have a password.

The response has the number of iterations, but neither salt nor keys (KIP-554). A request without
names describes all users.
"""

from __future__ import annotations

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import duplicate_names
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
)
from ottla.protocol.messages.describe_user_scram_credentials_response import (
    CredentialInfo,
    DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
)
from storage.process.slicing import paced, sorted_with_pauses
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import ClusterState


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeUserScramCredentialsRequest
) -> DescribeUserScramCredentialsResponse:
    state = services.metadata.state
    names = [user.name for user in request.users or ()]
    duplicates = duplicate_names(names)
    results = {}
    for user in (
        paced(names) if names else sorted_with_pauses(name for name, _ in state.scram_credentials)
    ):
        if user in duplicates:
            result = _error_result(
                user, ErrorCode.DUPLICATE_RESOURCE, f"the request names '{user}' twice"
            )
        else:
            result = _describe_user(state, user)
        if names or not result.error_code:  # otherwise the user was deleted while other tasks ran
            results[user] = result
    return DescribeUserScramCredentialsResponse(error_message=None, results=[*results.values()])


def _describe_user(state: ClusterState, user: str) -> DescribeUserScramCredentialsResult:
    credentials = [
        CredentialInfo(int(mechanism), credential.iterations)
        for mechanism in ScramMechanism
        if (credential := state.scram_credentials.get((user, mechanism))) is not None
    ]
    if not credentials:
        return _error_result(
            user, ErrorCode.RESOURCE_NOT_FOUND, f"'{user}' has no SCRAM credentials"
        )
    return DescribeUserScramCredentialsResult(
        user, error_message=None, credential_infos=credentials
    )


def _error_result(user: str, code: ErrorCode, message: str) -> DescribeUserScramCredentialsResult:
    return DescribeUserScramCredentialsResult(user, int(code), message)


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
    0,
    0,
    handle,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.CLUSTER),),
    always_runs_in_time_slices=True,
)
