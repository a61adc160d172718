"""The largest changes of metadata reach a broker in short turns of the event loop."""

from tests.support.broker.large_metadata import (
    check_acl_changes,
    check_partition_changes,
    check_replica_changes,
    heap_of_a_node,
)
from tests.support.in_loop import in_loop
from tests.support.turns.measuring import ANY_TURN_MS_MAX


@heap_of_a_node()
@in_loop
async def test_many_partitions_change_at_once_and_in_short_turns() -> None:
    await check_partition_changes(100_000, ANY_TURN_MS_MAX)


@heap_of_a_node()
@in_loop
async def test_many_rights_change_in_short_turns() -> None:
    await check_acl_changes(100_000, ANY_TURN_MS_MAX)


@heap_of_a_node()
@in_loop
async def test_many_replicas_apply_changes_in_short_turns() -> None:
    await check_replica_changes(20_000, ANY_TURN_MS_MAX)
