import os
import unittest
from unittest import mock

import pytest

OURS = os.environ["BROKERS"]


@pytest.fixture(scope="class", params=[{}, {"BROKERS": "other.invalid"}])
def variables(request):
    with mock.patch.dict(os.environ, request.param, clear=True):
        yield request.param


@pytest.fixture
def restored():
    with mock.patch.dict("os.environ"):
        yield


class TestWithAFixture:
    @pytest.mark.parametrize("number", range(2))
    def test_it(self, variables, number):
        assert os.environ.get("BROKERS") == variables.get("BROKERS")
        assert "OTTLA_BOOTSTRAP" not in os.environ


class TestWithUnittest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(mock.patch.dict(os.environ, BROKERS="other.invalid"))

    def test_it(self):
        assert os.environ["BROKERS"] == "other.invalid"


def test_assigns(restored):
    os.environ["BROKERS"] = "other.invalid"


def test_removes():
    del os.environ["BROKERS"]


def test_has_the_cluster_again():
    assert os.environ["BROKERS"] == OURS
