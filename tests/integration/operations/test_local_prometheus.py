"""A real Prometheus scrapes a cluster of `ottla up` with the file that the command writes."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.dashboards import top_row
from tests.support.cluster.prometheus import PrometheusWithFile
from tests.support.cluster.shell import User, first_port
from tests.support.waiting import wait_until


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    user = User(tmp_path)
    yield user
    user.ottla("down", "--delete")


@pytest.mark.needs("prometheus", "promtool")
@pytest.mark.parametrize(
    ("brokers", "options"),
    [(3, []), (1, ["--secure", "--set", "http.metrics.token=a-secret-of-some-length"])],
    ids=["open", "secure"],
)
def test_prometheus_scrapes_every_node(user: User, brokers: int, options: list[str]) -> None:
    port = first_port(brokers)
    started = user.well("up", "--detach", "--brokers", str(brokers), "--port", port, *options)
    assert "prometheus --config.file=.ottla/prometheus.yml\n" in started.output
    file = user.folder / ".ottla" / "prometheus.yml"
    checked = subprocess.run(
        ["promtool", "check", "config", file], capture_output=True, text=True, check=True
    )
    assert "1 rule files found" in checked.stdout
    with PrometheusWithFile(user.folder / "prometheus", file) as prometheus:
        wait_until(
            lambda: len(prometheus.query("ottla_node_ready == 1")) == brokers,
            lambda: f"metrics of all nodes: {prometheus.query('up')}",
        )
        row = top_row(prometheus)
    assert [title for title, stat in row.items() if stat.value is None] == []
