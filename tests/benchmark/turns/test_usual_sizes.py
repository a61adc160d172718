"""`make bench WHAT=turns`: the longest turn of the event loop, at ten times the usual sizes.

tests/load runs the same cases at the limits.
"""

import pytest

from tests.support.broker import large_metadata
from tests.support.in_loop import in_loop
from tests.support.turns.checking import check
from tests.support.turns.measuring import CASES, REAL_TURN_MS_MAX, SLOWDOWN_MAX

TURN_MS_MAX = SLOWDOWN_MAX * REAL_TURN_MS_MAX


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_large_request_makes_no_long_turn(case):
    check(case, TURN_MS_MAX, is_full=False)


@large_metadata.heap_of_a_node()
@in_loop
async def test_large_changes_of_metadata_make_no_long_turn():
    await large_metadata.check_partition_changes(20_000, TURN_MS_MAX)
    await large_metadata.check_acl_changes(20_000, TURN_MS_MAX)
    await large_metadata.check_replica_changes(20_000, TURN_MS_MAX)
