"""The gap after a loss, once only the archive has it."""

from __future__ import annotations

import pytest

from broker.replication.leader.lost_offsets import LostOffsetsGap
from broker.replication.remote_ends import report_of
from ottla.core.health.lag import lag_of
from storage.log.gaps import LogGaps
from tests.support.archive.tiered_broker import TieredBroker
from tests.support.in_loop import in_loop
from tests.support.storage.disk import batch

_FORGOTTEN_AT_A_RESTART = pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="After a broker's restart, lags and counts include the gap of an unclean election if "
    "only the archive of a tiered topic has that gap.",
)


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=_FORGOTTEN_AT_A_RESTART)])
@in_loop
async def test_a_gap_in_the_archive_is_no_lag(restarts: bool) -> None:
    broker = TieredBroker()
    partition = broker.partition()
    log = partition.usable_log
    partition.machine.on_resume_offset(100_000_000)
    LostOffsetsGap(partition, is_automatic=False).write()
    for _ in range(23):
        partition.append(batch(1, 100), acks=1)
    await broker.tier_all(partition)
    if restarts:
        log.gaps = LogGaps()
        log.gaps.probe(log.segments)
    assert lag_of(0, *report_of(partition)) == 23
