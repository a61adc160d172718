"""A real Prometheus with the files of deploy/prometheus, made faster for faults of a moment."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import yaml

from ottla.tools.local.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import attempts

RULES: Final = ROOT / "deploy" / "prometheus" / "alerts.yml"
SECONDS_MAX: Final = 60.0

_STALLS: Final = 'ALERTS{alertname="OttlaEventLoopStalls",alertstate="firing"}'
_FASTER: Final = (
    # A disk fills up within seconds, a transaction hangs after two. A node has started after two.
    ("4 * (delta(ottla_disk_headroom_bytes[1h])", "8 * (delta(ottla_disk_headroom_bytes[8s])"),
    ("3 * (delta(ottla_disk_headroom_bytes[1d])", "16 * (delta(ottla_disk_headroom_bytes[4s])"),
    (
        "3 * (delta(ottla_disk_headroom_bytes[1d] offset 1d)",
        "16 * (delta(ottla_disk_headroom_bytes[4s] offset 2s)",
    ),
    ("accepted_bytes_total[1h]", "accepted_bytes_total[8s]"),
    ("accepted_bytes_total[10m]", "accepted_bytes_total[4s]"),
    ("accepted_bytes_total[1d])", "accepted_bytes_total[4s])"),
    ("accepted_bytes_total[1d] offset 1d", "accepted_bytes_total[4s] offset 2s"),
    ("headroom_bytes[10m]", "headroom_bytes[4s]"),
    ("headroom_inodes[10m]", "headroom_inodes[4s]"),
    ("oldest_open_seconds) > 960", "oldest_open_seconds) > 2"),
    ("transaction_silent_seconds) > 960", "transaction_silent_seconds) > 2"),
    ("group_lag_records offset 10m", "group_lag_records offset 3s"),
    # Of the groups that leave records unread for seconds, only one counts as stopped.
    (
        "          ) > 300\n",
        '          ) > 2 and on (group) ottla_group_lag_records{group="slow"}\n',
    ),
    ("share_lag_records offset 10m", "share_lag_records offset 3s"),
    ("process_start_time_seconds < 600", "process_start_time_seconds < 2"),
    # A broker that has stood still counts as saturated. A real load would starve the test.
    ("utilization_ratio > 0.9", f"utilization_ratio > 0 and on (instance) {_STALLS}"),
    ("lag_seconds_count[5m]) > 0.01", "lag_seconds_count[5m]) > 0"),
    # Restore points are 30 s apart.
    ("(ottla_archive_lag_max_seconds) + 900", "(ottla_archive_lag_max_seconds) * 0 + 50"),
    ("errors_total[10m])\n          ) > 20", "errors_total[10m])\n          ) > 5"),
    # One client that keeps trying is enough.
    ('{result="failure"}[5m])) > 20', '{result="failure"}[5s])) > 0.5'),
)


def alert_names() -> set[str]:
    return set(re.findall(r"alert: (\w+)", RULES.read_text("utf-8")))


def faster_rules() -> str:
    """The same rules, but for what no test can wait for: a fault has to last for a second only, and
    hours of a disk and of a transaction are seconds."""
    rules = re.sub(r"\bfor: \w+", "for: 1s", RULES.read_text("utf-8"))
    for real, faster in _FASTER:
        assert rules.count(real) == 1, f"the rules hold no {real!r}"
        rules = rules.replace(real, faster)
    return rules


class Prometheus:
    """A process of its own on a free port, its data in `folder`; it looks every second.

    `static_configs` are further groups of targets with their own labels. `rules` replaces
    `faster_rules()`.
    """

    def __init__(
        self,
        folder: Path,
        targets: list[str],
        static_configs: Sequence[dict[str, Any]] = (),
        rules: str | None = None,
    ) -> None:
        self._rules = rules or faster_rules()
        self._static_configs = static_configs
        self._folder = folder
        self._targets = targets
        self._process: subprocess.Popen[bytes] | None = None
        (self._port,) = free_ports(1)
        self.fired: set[str] = set()
        """Alerts that a test has waited for."""

    def __enter__(self) -> Prometheus:
        self._folder.mkdir()
        (self._folder / "alerts.yml").write_text(self._rules, "utf-8")
        file = self._write_config()
        self._process = subprocess.Popen(
            [
                "prometheus",
                f"--config.file={file}",
                f"--storage.tsdb.path={self._folder / 'data'}",
                "--scrape.discovery-reload-interval=500ms",
                f"--web.listen-address=127.0.0.1:{self._port}",
            ],
            stdout=subprocess.DEVNULL,
            stderr=(self._folder / "log").open("wb"),
        )
        try:
            self._wait_serving()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _write_config(self) -> Path:
        config = yaml.safe_load(RULES.with_name("prometheus.yml").read_text("utf-8"))
        config["global"] |= {"scrape_interval": "1s", "evaluation_interval": "1s"}
        brokers, controllers = config["scrape_configs"][0]["static_configs"]
        brokers["targets"], controllers["targets"] = self._targets, []
        config["scrape_configs"][0]["static_configs"] += self._static_configs
        file = self._folder / "prometheus.yml"
        file.write_text(json.dumps(config), "utf-8")  # YAML contains JSON
        return file

    def set_targets(self, targets: list[str]) -> None:
        """Change the targets, as Kubernetes does when a pod loses or gets its address."""
        assert self._process is not None
        if targets != self._targets:
            self._targets = targets
            self._write_config()
            self._process.send_signal(signal.SIGHUP)

    def _wait_serving(self) -> None:
        for _ in attempts((self._folder / "log").read_text):
            with contextlib.suppress(OSError):
                self.firing()
                return

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series of an instant query."""
        data = self._get("query", query=expression)
        result = data["result"]
        return [{"value": result}] if data["resultType"] == "scalar" else list(result)

    def query_range(self, expression: str, start: float, end: float) -> list[dict[str, Any]]:
        """Return the series between two Unix timestamps, with a value for each second."""
        data = self._get("query_range", query=expression, start=start, end=end, step=1)
        return list(data["result"])

    def _get(self, route: str, **parameters: object) -> Any:
        url = f"http://127.0.0.1:{self._port}/api/v1/{route}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(url, timeout=SECONDS_MAX) as response:
            return json.load(response)["data"]

    def firing(self) -> set[str]:
        found = self.query('ALERTS{alertstate="firing"}')
        return {series["metric"]["alertname"] for series in found}

    def _wait_alerts(self, what: str, are_expected: Callable[[set[str]], bool]) -> None:
        for _ in attempts(lambda: f"{what}; firing: {self.firing()}", pause_seconds=0.2):
            if are_expected(self.firing()):
                return

    def wait_firing(self, *names: str) -> None:
        self._wait_alerts(f"{names} fire", {*names}.issubset)
        self.fired |= {*names}

    @contextlib.contextmanager
    def fires(self, *names: str) -> Iterator[None]:
        """The fault is made inside: these alerts are silent before it, and fire after it."""
        self._wait_alerts(f"{names} are silent", {*names}.isdisjoint)
        yield
        self.wait_firing(*names)


class PrometheusWithFile(Prometheus):
    """Runs with an existing configuration, unchanged."""

    def __init__(self, folder: Path, file: Path) -> None:
        super().__init__(folder, [])
        self._file = file

    def _write_config(self) -> Path:
        return self._file
