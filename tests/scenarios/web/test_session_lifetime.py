"""A console session survives the loss of its broker, and expires."""

import time

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.waiting import wait_until


def test_a_session_outlives_its_broker_but_not_its_time():
    settings = {"http.session.lifetime.ms": 20_000}
    with Cluster(brokers=3, secure=True, settings=settings) as cluster:
        began_at = time.monotonic()
        with web.client(cluster, 1) as first:
            web.log_in(first, cluster.security.user, cluster.security.password)
        cluster.kill(1)
        with web.client(cluster, 2, cookies=dict(first.cookies)) as second:
            assert second.get("/console/password").status_code == 200
            wait_until(lambda: second.get("/console/password").status_code == 303)
        assert time.monotonic() - began_at > 15
