"""The overview plots the lag of all groups only while it is known."""

from broker.generated.gateway_pb2 import Pulse
from broker.http.site.history import _build_snapshot, total_lag


def test_the_total_lag_is_unknown_if_a_broker_or_a_partition_is_missing():
    pulse = Pulse()
    entry = pulse.lags.add(group_id="billing", topic="orders", lag=5)
    assert total_lag(_build_snapshot(0, {1: pulse}, [1], None)) == 5
    assert total_lag(_build_snapshot(0, {1: pulse}, [1, 2], None)) is None
    entry.unknown_partitions = 1
    assert total_lag(_build_snapshot(0, {1: pulse}, [1], None)) is None
