"""From the time of clients and the kernel's counters to the metrics and the doctor's hint."""

from dataclasses import replace

import pytest
from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from broker.api.network.usage_tracker import ROWS_MAX, UsageTracker
from broker.api.security.session import Session
from broker.http.metrics.families import FixedFamiliesCollector
from broker.http.metrics.load import load_families
from broker.node.load import REPORTED_CLIENTS_MAX, BrokerLoadMonitor, CpuReader, CpuSample
from ottla.core.health.client_usage import Usage
from ottla.core.health.load import BrokerLoad, ClientLoad
from ottla.tools.local.doctor import ClusterFacts, diagnose
from storage.process.measures import LoopLagMonitor
from storage.process.memory_use import Cgroup

HOSTILE = '"} 1\n\x1b[2J\\[red]\u202e'
CLIENTS = (ClientLoad("alice", HOSTILE, 0.5), ClientLoad("ANONYMOUS", "shop", 0.25))
BUSY = BrokerLoad(60, running=0.9, waiting=0, quota_used=0, lag_ms=1, clients=CLIENTS)


def session(client_id, user="alice"):
    created = Session("1", "PLAINTEXT")
    created.principal, created.client_id = f"User:{user}", client_id
    return created


def watch_of(tracker, *readings):
    return BrokerLoadMonitor(iter(readings).__next__, tracker)


def test_a_report_of_many_long_names_fits_a_string_of_the_protocol():
    tracker = UsageTracker()
    for number in range(4 * ROWS_MAX):
        tracker.add(session(f"{number}{'😀' * 999}", "😀" * 999), Usage(loop_ns=1e9))
    tracker.add(session("busy"), Usage(loop_ns=50e9))
    watch = watch_of(tracker, CpuSample(0, 0), CpuSample(60, 60), CpuSample(60, 60))
    watch.end_period()
    load = watch.report()
    assert (len(load.clients), load.clients[0].client_id) == (REPORTED_CLIENTS_MAX, "busy")
    assert len(load.encode()) < 2**15
    assert BrokerLoad.decode(load.encode()) == load


def test_a_burst_is_averaged_over_a_minute_and_then_forgotten():
    tracker, now = UsageTracker(), 0
    watch = BrokerLoadMonitor(lambda: CpuSample(now, running=min(now, 6)), tracker)
    tracker.add(session("burst"), Usage(loop_ns=6e9))
    reports = []
    while (now := now + 10) <= 70:
        watch.end_period()
        reports.append(watch.report())
    assert [(one.utilization, len(one.clients)) for one in reports[-2:]] == [(0.1, 1), (0, 0)]


@pytest.mark.parametrize(
    ("first", "last", "utilization"),
    [
        (CpuSample(0, 0, waiting=0), CpuSample(60, 15, waiting=30), 0.75),
        (CpuSample(0, 0, waiting=0), CpuSample(60, 40, waiting=21), 1),
        (CpuSample(0, 0, waiting=None), CpuSample(60, 15, waiting=9999), 0.25),
        (CpuSample(0, 0, 0, 0, quota_cores=0.5), CpuSample(60, 15, 0, 24, quota_cores=0.5), 0.8),
    ],
)
def test_utilization_includes_waits_and_the_quota_and_never_exceeds_one(first, last, utilization):
    assert watch_of(UsageTracker(), first, last).report().utilization == utilization


@pytest.mark.parametrize(("version", "unlimited"), [(1, "-1"), (2, "max")])
def test_the_quota_of_a_container_is_read_anew(tmp_path, version, unlimited):
    reader = CpuReader(
        LoopLagMonitor(), [Cgroup(tmp_path / "absent", version), Cgroup(tmp_path, version)]
    )
    (tmp_path / "cpu.stat").write_text("usage_usec 3000000\nuser_usec 1\n")
    (tmp_path / "cpuacct.usage").write_text("3000000000\n")
    (tmp_path / "cpu.cfs_period_us").write_text("100000\n")
    for quota, expected in (("50000", (0.5, 3)), (unlimited, (None, None))):
        (tmp_path / "cpu.max").write_text(f"{quota} 100000\n")
        (tmp_path / "cpu.cfs_quota_us").write_text(f"{quota}\n")
        assert (reader.read().quota_cores, reader.read().container) == expected


@pytest.mark.parametrize(
    ("has_token", "is_open", "named"),
    [(True, False, [HOSTILE, "shop"]), (False, True, ["shop"]), (False, False, [])],
)
def test_metrics_name_users_only_behind_a_token(has_token, is_open, named):
    page = generate_latest(
        FixedFamiliesCollector(*load_families(BUSY, has_token=has_token, is_open=is_open))
    )
    *_, clients = text_string_to_metric_families(page.decode())
    assert [one.labels["client_id"] for one in clients.samples] == [*named, ""]
    assert sum(one.value for one in clients.samples) == pytest.approx(0.9)


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({}, "of user 'ANONYMOUS' (25%); raise linger.ms"),
        ({"lag_ms": 40}, "waited about 40 ms"),
        ({"running": 0.3, "waiting": 0.6}, "a core of its own"),
        ({"running": 0.05, "quota_used": 0.9}, "raise the CPU limit"),
    ],
)
def test_the_doctor_says_what_helps_and_does_not_fail(change, words):
    diagnosis = diagnose(ClusterFacts(loads={2: replace(BUSY, **change)}))
    (hint,) = map(str, diagnosis.hints)
    assert diagnosis.healthy
    assert hint.startswith("broker 2 was 90% busy")
    assert words in hint
    assert hint.isprintable()


@pytest.mark.parametrize(
    "change", [{"seconds": 20}, {"running": 0.5}, {"running": 0.03, "waiting": 0.95}]
)
def test_a_start_a_burst_or_an_idle_broker_on_a_starved_machine_gets_no_hint(change):
    assert diagnose(ClusterFacts(loads={2: replace(BUSY, **change)})).hints == []


@pytest.mark.parametrize("text", ["", "[]", '{"clients": []}'])
def test_an_unreadable_report_is_ignored(text):
    assert BrokerLoad.decode(text) is None
