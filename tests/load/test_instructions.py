"""The bytecode that one record executes on three nodes, with a producer and three consumers.

Names, comments and formatting do not change the count. To find a rise, compare
`python -m tests.benchmark.instructions.sequence --details` with that of `main`.

These tests need the whole machine. If a step takes longer than the controllers' heartbeat, that
periodic work counts as a part of every step.
"""

import sys

import pytest

from tests.benchmark.instructions.counts import counted_cluster
from tests.benchmark.instructions.sequence import CASES, SETTINGS, count_step

pytestmark = pytest.mark.skipif(
    sys.version_info[:2] != (3, 15), reason="each Python has its own bytecode"
)

INSTRUCTIONS_OF_SYNCS = 4_900
"""What syncs add for each record, through the journal."""
INSTRUCTIONS = {
    "plain": 19_100,
    "two-partitions": 29_700,
    "no-sessions": 20_000,
    "min-bytes": 20_000,
    "follower": 20_100,
    "transaction": 20_000,
    "quota": 20_000,
}


@pytest.fixture(scope="module")
def cluster():
    with counted_cluster(settings={**SETTINGS, "ottla.log.write.caching": True}) as counted:
        yield counted


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_the_instructions_of_a_record_do_not_rise_by_a_tenth(cluster, case):
    # On a slow machine, periodic work falls into most steps, but not into all.
    step = count_step(cluster, case, rank=1)
    assert (
        INSTRUCTIONS[case.name] / 2 < step.instructions.total() < 1.1 * INSTRUCTIONS[case.name]
    ), step.details(25)
    assert "broker/api/handlers/fetch.py" not in step.files
    assert "broker/api/handlers/produce.py" not in step.files


def test_the_instructions_of_a_synced_record_do_not_rise_by_a_tenth():
    warm_up, _, case, *_ = CASES
    with counted_cluster(settings=SETTINGS) as synced:
        count_step(synced, warm_up, rank=1)  # the journals are created meanwhile
        step = count_step(synced, case, rank=1)
    expected = INSTRUCTIONS[case.name] + INSTRUCTIONS_OF_SYNCS
    assert expected / 2 < step.instructions.total() < 1.1 * expected, step.details(25)
