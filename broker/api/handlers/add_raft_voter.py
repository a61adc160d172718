"""AddRaftVoter (key 80), versions 0–1: make a controller a voter of the quorum (KIP-853).

1   can request a response before the commit (KIP-1186); here every response comes after it

The request lists the listeners of the controller: RAFT for other voters, INTERNAL for brokers. A
single listener counts as RAFT, whatever its name.
"""

from __future__ import annotations

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_raft_voter_request import AddRaftVoterRequest
from ottla.protocol.messages.add_raft_voter_response import AddRaftVoterResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: AddRaftVoterRequest
) -> AddRaftVoterResponse:
    try:
        check_cluster_id(services, request.cluster_id)
        listeners = {
            listener.name.upper(): Address(listener.host, listener.port)
            for listener in paced(request.listeners)
        }
        raft = listeners.get("RAFT")
        if raft is None and len(listeners) == 1:
            (raft,) = listeners.values()
        if raft is None:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST, "the request names no listener RAFT of the voter"
            )
        timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
        await await_controller(
            services.controller.voters.add(
                request.voter_id,
                request.voter_directory_id,
                raft,
                listeners.get("INTERNAL"),
                timeout_ms,
            ),
            timeout_ms,
        )
    except ProtocolError as error:
        return AddRaftVoterResponse(error_code=int(error.code), error_message=error.message)
    return AddRaftVoterResponse(error_message=None)


def check_cluster_id(services: BrokerServices, cluster_id: str | None) -> None:
    """Raise INCONSISTENT_CLUSTER_ID if the request is for another cluster."""
    if cluster_id is not None and cluster_id != services.cluster_id:
        raise ProtocolError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"this is cluster {services.cluster_id}, not {cluster_id}",
        )


HANDLER = HandlerSpec(
    ApiKey.ADD_RAFT_VOTER,
    0,
    1,
    handle,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
