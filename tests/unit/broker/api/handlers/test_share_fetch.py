from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.audit.refusals import refused_resources
from broker.api.quotas.client_quotas import ClientQuotas
from broker.control.metadata_cache import MetadataCache
from broker.shares.delivery.acknowledgements import AcknowledgeType
from broker.shares.delivery.machine import RecordCounts
from controller.metadata.state import QuotasChanged
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.share_fetch_request import FetchPartition, FetchTopic, ForgottenTopic
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@pytest.mark.parametrize(
    "fields",
    [
        {"group_id": None},
        {"member_id": ""},
        {"member_id": "m" * 37},
        {"share_acquire_mode": 2},
        {"is_renew_ack": True},
        {"topics": [FetchTopic(bytes(16), [FetchPartition()] * 10_001)]},
        {"forgotten_topics_data": [ForgottenTopic(bytes(16), [0] * 10_001)]},
    ],
)
@in_loop
async def test_an_invalid_request_opens_no_session(fields: dict[str, Any]):
    broker = ShareBroker()
    assert errors(await Worker(broker).fetch(**fields)) == {"INVALID_REQUEST"}
    assert len(broker.leader.sessions) == 0


@in_loop
async def test_a_fetch_that_renews_acquires_nothing_and_awaits_no_write():
    broker = ShareBroker()
    broker.produce(1, 1)
    worker = Worker(broker)
    await worker.take(max_records=1)
    broker.states.holds = True
    assert await worker.take((0, 0, RENEW), is_renew_ack=True, max_records=0, max_bytes=0) == []


@in_loop
async def test_a_revoked_right_stops_a_waiting_fetch_and_acknowledgements():
    broker = ShareBroker()
    authorizer = SimpleNamespace(allows_all=False, allows=lambda *_: True)
    broker.fake_broker.services.authorizer = authorizer
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    waiting = await worker.fetch(topics=[])
    authorizer.allows = lambda *_: False
    broker.produce(1)
    await turns()
    for response in (waiting, await worker.fetch((0, 0, ACCEPT), max_records=0)):
        audited = list(refused_resources(response.result()))
        assert audited == [(broker.topic_id, ErrorCode.TOPIC_AUTHORIZATION_FAILED)]
    assert broker.leader.partitions.counts["g", "topic"] == RecordCounts(acquired=1)


@in_loop
async def test_a_client_above_its_quota_receives_its_records_and_a_pause():
    broker = ShareBroker()
    cache = MetadataCache()
    broker.fake_broker.services.quotas = ClientQuotas(cache, broker.fake_broker.clock)
    cache.apply([QuotasChanged((("client-id", None),), {"consumer_byte_rate": 10})], 1, 1)
    broker.produce(1, 1, 1)
    worker = Worker(broker)
    for offset, must_pause in enumerate((False, True)):
        response = await worker.fetch()
        assert acquired(response) == [(offset, offset, 1)]
        assert (response.result().throttle_time_ms > 0) == must_pause
