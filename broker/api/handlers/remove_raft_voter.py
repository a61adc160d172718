"""RemoveRaftVoter (key 81), version 0: remove a voter from the quorum (KIP-853).

Without a directory id (all zeros), the voter is removed whatever its directory id is.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.add_raft_voter import check_cluster_id
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.remove_raft_voter_request import RemoveRaftVoterRequest
from ottla.protocol.messages.remove_raft_voter_response import RemoveRaftVoterResponse
lazy from broker.api.handlers.services import BrokerServices

CONTROLLER_TIMEOUT_MS: Final = 20_000
"""How long a response waits for the controller. The request has no time-out of its own."""


async def handle(
    services: BrokerServices, context: RequestContext, request: RemoveRaftVoterRequest
) -> RemoveRaftVoterResponse:
    directory_id = request.voter_directory_id
    try:
        check_cluster_id(services, request.cluster_id)
        await await_controller(
            services.controller.voters.remove(
                request.voter_id,
                None if directory_id == NIL_UUID else directory_id,
                CONTROLLER_TIMEOUT_MS,
            ),
            CONTROLLER_TIMEOUT_MS,
        )
    except ProtocolError as error:
        return RemoveRaftVoterResponse(error_code=int(error.code), error_message=error.message)
    return RemoveRaftVoterResponse(error_message=None)


HANDLER = HandlerSpec(
    ApiKey.REMOVE_RAFT_VOTER,
    0,
    0,
    handle,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
