import os

from ottla.testing import Cluster


def test_closed():
    with Cluster(1):
        assert "expected" == "found"


def test_open(request):
    request.addfinalizer(Cluster(1).__enter__().close)
    assert "expected" == "found"


def test_the_run_dies():
    os._exit(1)
