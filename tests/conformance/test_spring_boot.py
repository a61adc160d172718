"""The Spring Boot application in clients/spring-boot runs its own tests on a real cluster.

All of them run on a secure cluster, with the settings file that the cluster wrote for Spring Boot
and no other setting. One of them asks by HTTP for the death of a broker. `OrdersTest` also runs on
an open cluster. `make conformance` and `make spring` have let Maven fetch what it needs before.
"""

from __future__ import annotations

import os
import re
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from xml.etree import ElementTree

import pytest

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.paths import ROOT

# Maven writes the classes that test_two_shops.py runs.
pytestmark = pytest.mark.xdist_group("spring")

APPLICATION = ROOT / "clients" / "spring-boot"
REPORTS = APPLICATION / "target" / "surefire-reports"
SUITES = {"BatchesTest", "BrokerFailureTest", "OrdersTest", "TransactionsTest", "WarehouseTest"}
SECONDS_MAX = 300
OUTPUT_CHARACTERS_MAX = 20_000


class Control(BaseHTTPRequestHandler):
    """`POST /brokers/ID/kill` (SIGKILL) and `/start`: 204 once it is done, else what was wrong."""

    cluster: Cluster
    done: list[str]

    def do_POST(self) -> None:
        asked = re.fullmatch(r"/brokers/(\d+)/(kill|start)", self.path)
        if asked is None:
            return self.send_error(404)
        action = self.cluster.kill if asked[2] == "kill" else self.cluster.start
        try:
            action(int(asked[1]))
        except OttlaError as error:
            return self.send_error(500, explain=str(error))
        self.done.append(asked[2])
        self.send_response(204)
        self.end_headers()
        return None

    def log_message(self, format: str, *arguments: object) -> None:
        """Nothing: pytest's output is for failures."""


@pytest.mark.needs("mvn", "javac")
def test_the_application_passes_its_tests_on_a_secure_cluster() -> None:
    done: list[str] = []
    with Cluster(brokers=3, secure=True) as cluster:
        handler = type("ControlOfCluster", (Control,), {"cluster": cluster, "done": done})
        with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                run_maven(
                    SUITES,
                    {
                        # As the application's README says.
                        "SPRING_CONFIG_ADDITIONAL_LOCATION": f"file:{cluster.directory}/clients/",
                        "CLUSTER_CONTROL_URL": f"http://127.0.0.1:{server.server_port}",
                    },
                )
            finally:
                server.shutdown()
    assert done == ["kill", "start"]


@pytest.mark.needs("mvn", "javac")
def test_the_application_processes_orders_on_an_open_cluster() -> None:
    with Cluster(brokers=1) as cluster:
        run_maven({"OrdersTest"}, {"SPRING_KAFKA_BOOTSTRAP_SERVERS": cluster.bootstrap})


def run_maven(suites: set[str], environment: dict[str, str]) -> None:
    """Run these suites without the network. AssertionError unless each test of them passes."""
    for report in REPORTS.glob("*"):
        report.unlink()  # else those of an earlier run would count
    # One collector thread, no time spent on optimizing: the tests' machines are small.
    small = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
    chosen = [] if suites == SUITES else [f"-Dtest={','.join(sorted(suites))}"]
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith("SPRING_")
    }
    ran = subprocess.run(
        ["mvn", "-q", "-B", "-o", "test", f"-DargLine={small}", *chosen],
        cwd=APPLICATION,
        env={**inherited, **environment, "MAVEN_OPTS": small},
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )
    output = ran.stdout + ran.stderr
    assert ran.returncode == 0, output[-OUTPUT_CHARACTERS_MAX:]
    reports = [ElementTree.parse(file).getroot() for file in REPORTS.glob("TEST-*.xml")]
    assert {report.attrib["name"].rpartition(".")[2] for report in reports} == suites, output
    for report in reports:
        assert int(report.attrib["tests"]) > 0, report.attrib
        for kind in ("failures", "errors", "skipped"):
            assert int(report.attrib[kind]) == 0, report.attrib
