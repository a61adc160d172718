"""The lines of Python that one record executes on three nodes, with a producer and three consumers.

To find a rise, compare `python -m tests.benchmark.lines.sequence --details` with that of `main`.
"""

import sys

import pytest

from tests.benchmark.lines.counts import counted_cluster
from tests.benchmark.lines.sequence import CASES, SETTINGS, count_step

pytestmark = pytest.mark.skipif(sys.version_info < (3, 12), reason="needs sys.monitoring")

LINES = {
    "plain": 2_450,
    "two-partitions": 3_730,
    "no-sessions": 2_560,
    "min-bytes": 2_560,
    "follower": 2_600,
    "transaction": 2_600,
    "quota": 2_590,
}


@pytest.fixture(scope="module")
def cluster():
    with counted_cluster(settings=SETTINGS) as counted:
        yield counted


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_the_lines_of_a_record_do_not_rise_by_a_tenth(cluster, case):
    # On a busy machine, periodic work falls into most steps, but not into all.
    step = count_step(cluster, case, rank=1)
    assert LINES[case.name] / 2 < step.lines.total() < 1.1 * LINES[case.name], step.details(5)
    assert "broker/api/handlers/fetch.py" not in step.files
    assert "broker/api/handlers/produce.py" not in step.files
