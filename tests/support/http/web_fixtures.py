"""One open cluster for each module of web tests. Each test makes its own topics and groups."""

import pytest

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=3) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def http(cluster):
    with web.client(cluster) as http:
        yield http


@pytest.fixture
def topic(cluster):
    """It has three partitions, so every broker leads one."""
    name = cluster.fresh_topic(partitions=3)
    for node_id in cluster.node_ids:
        with web.client(cluster, node_id) as http:
            wait_until(lambda: http.get(f"/v1/topics/{name}").is_success)
    return name
