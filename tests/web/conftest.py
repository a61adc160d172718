"""One open cluster for the tests of this folder. Each test makes its own topics and groups."""

import pytest

from ottla.testing import Cluster
from tests.support import web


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
            web.eventually(lambda: http.get(f"/v1/topics/{name}").is_success)
    return name
