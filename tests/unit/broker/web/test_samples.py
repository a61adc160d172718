import pytest

from broker.generated.gateway_pb2 import Pulse
from broker.http.site.samples import ClusterTrafficSample, sample_between
from broker.web.console.overview import plot


def pulse(broker_epoch, records, requests=0):
    buckets = [0] * 21 + [requests]  # from 1.05 to 2.10 ms
    return Pulse(
        broker_epoch=broker_epoch,
        records_in=records,
        produce_buckets=buckets,
        produce_total_ns=requests * 1_500_000,
    )


def test_a_restarted_broker_does_not_distort_the_rates():
    earlier = {1: pulse(1, 100, 10), 2: pulse(2, 5)}
    later = {1: pulse(1, 300, 110), 2: pulse(9, 5_000), 3: pulse(3, 7_000)}
    sample = sample_between(earlier, later, 2.0, 0.0, 0)
    assert (sample.records_in, sample.mean_ms) == (100, 1.5)
    assert sample.p99_ms == pytest.approx(2.087, abs=0.001)
    assert sample_between(later, later, 2.0, 0.0, 0).p99_ms is None


def test_a_line_has_a_gap_where_nothing_was_measured():
    samples = [
        ClusterTrafficSample(seconds, 0, 0, 0, 0, ms, None, 0)
        for seconds, ms in [(0, 0), (10, 25), (15, None), (20, 40)]
    ]
    drawn = plot("Latency", samples, {"mean": "mean_ms"}, "{:g}".format)
    assert (drawn.top, drawn.lines[0].latest) == ("50", "40")
    assert drawn.lines[0].path == "M0.0 100.0h0L150.0 50.0M300.0 20.0h0"
    assert plot("Empty", [], {"mean": "mean_ms"}, str).lines[0].path == ""
