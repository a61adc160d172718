"""AlterUserScramCredentials (key 51), version 0: set and remove passwords of users (KIP-554).

The request has salted passwords. A salted password is enough to log in, so the broker does not
forward it. It derives the keys that the cluster stores, and sends only those to the controller.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.password_logins import sparing_requester
from broker.control.commands import await_controller
from controller.decisions.bounds import check_item_count
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialUpsertion,
)
from ottla.protocol.messages.alter_user_scram_credentials_response import (
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 30_000
"""How long a response waits for the controller. The request has no time-out of its own."""
_MECHANISMS: Final = frozenset(ScramMechanism)


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterUserScramCredentialsRequest
) -> AlterUserScramCredentialsResponse:
    check_item_count(request.upsertions, "credentials")
    check_item_count(request.deletions, "credentials")
    changes = [
        *(
            (upsertion.name, upsertion.mechanism, _credential(upsertion))
            for upsertion in paced(request.upsertions)
        ),
        *((deletion.name, deletion.mechanism, None) for deletion in request.deletions),
    ]
    with sparing_requester(context.session.sasl, changes, services.metadata, services.clock):
        call = services.controller.users.alter(changes, CONTROLLER_TIMEOUT_MS)
        results = await await_controller(call, CONTROLLER_TIMEOUT_MS)
    return AlterUserScramCredentialsResponse(
        results=[
            AlterUserScramCredentialsResult(user, int(code), message)
            for user, (code, message) in results.items()
        ]
    )


def _credential(upsertion: ScramCredentialUpsertion) -> ScramCredential:
    """Derive the credential to store.

    If the mechanism or the password is missing, the credential has no keys, and the controller
    reports the error.
    """
    if upsertion.mechanism not in _MECHANISMS or not upsertion.salted_password:
        return ScramCredential(upsertion.salt, b"", b"", upsertion.iterations)
    return ScramCredential.from_salted_password(
        ScramMechanism(upsertion.mechanism),
        upsertion.salted_password,
        upsertion.salt,
        upsertion.iterations,
    )


def fail(
    request: AlterUserScramCredentialsRequest, version: int, code: ErrorCode, message: str | None
) -> AlterUserScramCredentialsResponse:
    """Return a response with the same error for every user."""
    users = [deletion.name for deletion in request.deletions] + [
        upsertion.name for upsertion in request.upsertions
    ]
    results = {
        user: AlterUserScramCredentialsResult(user, int(code), message) for user in paced(users)
    }
    return AlterUserScramCredentialsResponse(results=[*results.values()])


HANDLER = HandlerSpec(
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    0,
    0,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
