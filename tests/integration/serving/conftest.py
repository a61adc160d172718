import pytest

from ottla.testing import Cluster


@pytest.fixture(scope="module")
def module_cluster():
    settings = {
        "group.min.session.timeout.ms": 500,
        "group.share.min.heartbeat.interval.ms": 100,
        "group.share.heartbeat.interval.ms": 100,
    }
    with Cluster(brokers=1, settings=settings) as cluster:
        yield cluster


@pytest.fixture
def cluster(module_cluster):
    yield module_cluster
    module_cluster.reset()
