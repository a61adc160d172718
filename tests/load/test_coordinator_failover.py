"""A group coordinator fails over with little CPU time, even after long use."""

from __future__ import annotations

import contextlib
import itertools

import pytest

from ottla.client import Admin
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_fetch_request import OffsetFetchRequest
from ottla.protocol.messages.offset_fetch_response import OffsetFetchResponse
from ottla.testing import Cluster
from tests.support.coordinators.coordinator_load import SETTINGS, connect, cpu_seconds, reads_proc
from tests.support.waiting import attempts

pytestmark = reads_proc

OFFSETS = "__consumer_offsets"


@pytest.mark.parametrize("commit_count", [150_000, 1_500_000])
def test_a_group_fails_over_within_a_second_however_much_it_has_committed(
    commit_count: int,
) -> None:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        topic = cluster.fresh_topic(partitions=100)
        with Admin(cluster.bootstrap) as admin:
            for offset in range(commit_count // 100):
                admin.set_offsets("g", {(topic, index): offset for index in range(100)})
        former = cluster.leader(OFFSETS, 0)
        others = [node_id for node_id in cluster.running if node_id != former]
        began = {node_id: cpu_seconds(cluster, node_id) for node_id in others}
        cluster.kill(former)
        candidates = itertools.cycle(others)
        for _ in attempts("a new coordinator"):
            node_id = next(candidates)
            with contextlib.closing(connect(cluster, node_id)) as connection:
                response = connection.request(
                    ApiKey.OFFSET_FETCH,
                    OffsetFetchRequest("g", topics=None),
                    OffsetFetchResponse,
                    version_max=7,
                )
            if not response.error_code:
                break
        used = cpu_seconds(cluster, node_id) - began[node_id]
        assert used < 1
        assert [one.committed_offset for one in response.topics[0].partitions] == [offset] * 100
