from unittest import mock

import freezegun
import pytest


@pytest.fixture(scope="class", params=["frozen", "mocked"])
def odd_time(request):
    if request.param == "frozen":
        with freezegun.freeze_time("2012-01-14"):
            yield
        return
    used = mock.Mock(side_effect=AssertionError)
    with mock.patch.multiple("time", sleep=used, monotonic=used, monotonic_ns=used):
        yield
    used.assert_not_called()


class TestIt:
    def test_writes(self, odd_time, ottla_cluster):
        assert ottla_cluster.send("orders", "one").offset == 0

    def test_fails(self, odd_time):
        assert False
