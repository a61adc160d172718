"""A cluster of the first release rises to level 31 at its start, and keeps its replicas.

The sample has topics that the rules of level 31 would place on other brokers.
"""

import pytest

from tests.upgrade.hard_starts import kill_during_the_raise, start_without_a_broker
from tests.upgrade.stored_data import (
    PLACEMENT_SAMPLE,
    finalized_levels,
    records,
    replicas_by_topic,
    running_sample,
)


@pytest.mark.parametrize("first_start", [None, start_without_a_broker, kill_during_the_raise])
def test_replicas_and_records_stay_where_the_first_release_has_put_them(tmp_path, first_start):
    with running_sample(PLACEMENT_SAMPLE, tmp_path, first_start=first_start) as (bootstrap, what):
        assert finalized_levels(bootstrap) == {31}
        assert replicas_by_topic(bootstrap) == what["replicas"]
        for topic, replicas in what["replicas"].items():
            values = [f"{topic} {number};".encode() for number in range(what["record count"])]
            for found in records(bootstrap, topic, range(len(replicas))).values():
                assert [record.value() for record in found] == values
