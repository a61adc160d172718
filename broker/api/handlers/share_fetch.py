"""ShareFetch (key 78), versions 1–2: acknowledge records, and acquire the next ones (KIP-932).

    2   the acquire mode record_limit (KIP-1206); renewal of locks (KIP-1222)

A client above its fetch quota still receives its records, together with the throttle time. The
records are already acquired. If the broker withheld them, they would stay locked, and lose one of
their delivery attempts.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from broker.api.handlers.share_requests import (
    ACCESS,
    check_partition_count,
    count_error_and_find_leader,
    parse_share_request,
    share_leader,
)
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.quotas.table import QuotaKind
from broker.coordinators.runtime.responses import respond_when_done
from broker.shares.delivery.leader import ShareLeader
from broker.shares.delivery.reading import ResponseBudget
from broker.shares.delivery.sessions import PartitionResults
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_fetch_request import ShareFetchRequest
from ottla.protocol.messages.share_fetch_response import (
    AcquiredRecords,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareFetchableTopicResponse,
    ShareFetchResponse,
)
from storage.process.slicing import paced
from storage.segments.slices import MemorySlice
lazy from broker.api.handlers.services import BrokerServices

_BATCH_OPTIMIZED_MODE: Final = 0
_RECORD_LIMIT_MODE: Final = 1
_REFUSAL_DELAY_MS_MAX: Final = 5_000
_UNCONFIRMED_DELAY_MS_MAX: Final = 100
"""The longest delay of a response with only errors, while no controller confirms that this broker
still leads its partitions (`RequestContext.verdict`).
"""


def handle(
    services: BrokerServices, context: RequestContext, request: ShareFetchRequest
) -> Reply[ShareFetchResponse]:
    try:
        # The service that delivers records from the partitions that this broker leads.
        leader = share_leader(services, context)
        fetch = parse_share_request(services, context, request)
        group_id = fetch.member.group_id
        fetch.budget = _fetch_budget(services, context, request)
        fetch.min_bytes, now_ms = request.min_bytes, services.clock.now_ms()
        fetch.max_wait_ms = context.session.cap_wait_at_login_expiry(request.max_wait_ms, now_ms)
        if forgotten := request.forgotten_topics_data:
            check_partition_count(sum(len(topic.partitions) for topic in forgotten))
            fetch.forgotten = [
                SharePartitionKey(group_id, topic.topic_id, index)
                for topic in forgotten
                for index in topic.partitions
            ]
        results = leader.serve(fetch)
    except ProtocolError as error:
        response = _error_response(error.code, error.message)
        if error.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED:  # clients retry without a pause
            return asyncio.sleep(min(request.max_wait_ms, _REFUSAL_DELAY_MS_MAX) / 1000, response)
        return response
    if context.verdict is not None:
        results = asyncio.ensure_future(_delay_error_only_response(results, request.max_wait_ms))
    return respond_when_done(
        results, partial(_response, services, context, leader, group_id), _error_response
    )


async def _delay_error_only_response(
    pending: asyncio.Future[PartitionResults], wait_ms_max: int
) -> PartitionResults:
    """Delay a response that has errors and no records, since clients retry without a pause."""
    results = await pending
    if any(result.fetch_error for result in results.values()) and not any(
        result.delivery for result in results.values()
    ):
        await asyncio.sleep(min(wait_ms_max, _UNCONFIRMED_DELAY_MS_MAX) / 1000)
    return results


def _fetch_budget(
    services: BrokerServices, context: RequestContext, request: ShareFetchRequest
) -> ResponseBudget:
    """Return the response's limits on records and bytes.

    Raises INVALID_REQUEST for invalid options.
    """
    mode = request.share_acquire_mode
    if mode not in (_BATCH_OPTIMIZED_MODE, _RECORD_LIMIT_MODE):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, f"acquire mode {mode} does not exist")
    if request.is_renew_ack and (
        request.max_bytes or request.min_bytes or request.max_records or request.max_wait_ms
    ):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "with IsRenewAck, set MaxBytes, MinBytes, MaxRecords and MaxWaitMs to 0",
        )
    bytes_max = min(request.max_bytes, services.settings.fetching.bytes_max)
    if services.quotas is not None and QuotaKind.FETCH in services.quotas.kinds:
        burst = services.quotas.burst(QuotaKind.FETCH, context.quota_client())
        if burst is not None:
            bytes_max = min(bytes_max, max(int(burst), 1))
    return ResponseBudget(
        request.max_records,
        bytes_max,
        is_strict=mode == _RECORD_LIMIT_MODE,
        range_records=request.batch_size,
    )


def _error_response(code: ErrorCode, message: str | None) -> ShareFetchResponse:
    return ShareFetchResponse(error_code=int(code), error_message=message)


def _response(
    services: BrokerServices,
    context: RequestContext,
    leader: ShareLeader,
    group_id: str,
    results: PartitionResults,
) -> ShareFetchResponse:
    topics: dict[Uuid, list[PartitionData]] = {}
    endpoints: dict[int, NodeEndpoint] = {}
    size = 0
    for key, result in paced(results.items()):
        data = PartitionData(key.index, current_leader=LeaderIdAndEpoch(-1, -1))
        topics.setdefault(key.topic_id, []).append(data)
        if result.delivery is not None:
            records = result.delivery.records
            data.records = records.data if isinstance(records, MemorySlice) else records
            data.acquired_records = [
                AcquiredRecords(*acquired) for acquired in result.delivery.acquired
            ]
            size += records.size
        hint = None
        if error := result.fetch_error:
            data.error_code, data.error_message = int(error.code), error.message
            hint = count_error_and_find_leader(services, context, key, error)
        if error := result.acknowledge_error:
            data.acknowledge_error_code = int(error.code)
            data.acknowledge_error_message = error.message
            hint = count_error_and_find_leader(services, context, key, error) or hint
        if hint is not None and (endpoint := hint.endpoint) is not None:
            data.current_leader = LeaderIdAndEpoch(hint.leader_id, hint.leader_epoch)
            endpoints[hint.leader_id] = NodeEndpoint(
                hint.leader_id, endpoint.host, endpoint.port, hint.rack
            )
    response = ShareFetchResponse(
        acquisition_lock_timeout_ms=leader.partitions.rules(group_id).lock_duration_ms,
        responses=[ShareFetchableTopicResponse(*topic) for topic in topics.items()],
        node_endpoints=[*endpoints.values()],
    )
    quotas = services.quotas
    if size and quotas is not None and QuotaKind.FETCH in quotas.kinds:
        response.throttle_time_ms = quotas.charge(QuotaKind.FETCH, context.quota_client(), size)
    return response


HANDLER = HandlerSpec(
    ApiKey.SHARE_FETCH,
    1,
    2,
    handle,
    access=ACCESS,
    sends_file_ranges=True,
    throttles_in_response=True,
)
