"""How long a request waits for a web process that gets no CPU time."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from broker.http.server import RESPONSE_SECONDS_MAX, STARTUP_RESPONSE_SECONDS_MAX
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.waiting import wait_until


def test_a_request_waits_longer_only_while_the_web_process_starts():
    with Cluster(brokers=1) as cluster, web.client(cluster) as api, ThreadPoolExecutor() as threads:
        first = threads.submit(api.get, "/v1/topics", timeout=2 * STARTUP_RESPONSE_SECONDS_MAX)
        (pid,) = wait_until(lambda: web.processes_of(cluster.pid(1)))
        os.kill(pid, signal.SIGSTOP)
        time.sleep(RESPONSE_SECONDS_MAX + 1)
        os.kill(pid, signal.SIGCONT)
        assert first.result().status_code == 200

        os.kill(pid, signal.SIGSTOP)
        try:
            later = api.get("/v1/topics", timeout=2 * RESPONSE_SECONDS_MAX)
        finally:
            os.kill(pid, signal.SIGCONT)
        assert later.status_code == 503
        assert "took too long" in later.text
