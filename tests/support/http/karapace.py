"""Runs the schema registry Karapace against a cluster."""

import contextlib
import json
import subprocess

import httpx2
import pytest

from ottla.tools.local.ports import free_ports
from tests.conformance.frameworks import installation
from tests.support.http import web
from tests.support.waiting import wait_until

START_SECONDS_MAX = 120


@contextlib.contextmanager
def karapace(cluster, folder):
    try:
        command = installation.karapace().command
    except installation.Unavailable as error:
        pytest.skip(str(error))
    [port] = free_ports(1)
    settings = {
        "karapace_registry": True,
        "bootstrap_uri": cluster.bootstrap,
        "host": "127.0.0.1",
        "advertised_hostname": "127.0.0.1",
        "port": port,
        "session_timeout_ms": 6_000,
        "statsd_host": None,
        "log_level": "INFO",
    }
    (folder / "karapace.json").write_text(json.dumps(settings), "utf-8")

    def is_ready():
        assert process.poll() is None, (folder / "karapace.log").read_text("utf-8")
        with contextlib.suppress(httpx2.TransportError):
            return http.get("/subjects").is_success

    with (
        (folder / "karapace.log").open("ab") as log,
        subprocess.Popen(
            [*command, "karapace.json"], cwd=folder, stdout=log, stderr=log
        ) as process,
        web.client(cluster, base_url=f"http://127.0.0.1:{port}") as http,
    ):
        try:
            wait_until(is_ready, "Karapace", seconds_max=START_SECONDS_MAX, pause_seconds=0.5)
            yield http
        finally:
            process.kill()
