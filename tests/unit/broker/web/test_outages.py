"""What the console says while the cluster does not respond."""

from types import SimpleNamespace

import pytest

from broker.http.site.messages import BrokerRow, Health
from broker.http.site.problems import Problem
from broker.web.clients import LocalBrokerFirstCluster
from broker.web.console.app import Console
from broker.web.console.overview import _count_live_brokers
from broker.web.console.page import PageDeclaration
from ottla.client.errors import ConnectionLostError, DeadlineError
from tests.support.client.fake_kafka import FakeKafka


def test_a_page_that_times_out_does_not_hide_the_outcome_of_its_form():
    def add(_):
        raise DeadlineError("adding was not confirmed")

    def show(_):
        raise DeadlineError("describing did not succeed")

    exchange = SimpleNamespace(request=SimpleNamespace(method="POST"))
    page = PageDeclaration("/rights", "rights", show, {"add": add})
    with pytest.raises(Problem, match="adding was not confirmed"):
        Console._respond(None, exchange, page, SimpleNamespace(form={"action": "add"}))


def test_an_error_does_not_name_the_placeholder_address(monkeypatch):
    def refuse(*_):
        raise ConnectionRefusedError

    kafka = FakeKafka()
    monkeypatch.setattr(kafka, "connect", refuse)
    with pytest.raises(ConnectionLostError, match=r"^the broker at this web address does not"):
        LocalBrokerFirstCluster(kafka.options()).control()


@pytest.mark.parametrize(
    ("states", "is_checked", "expected"),
    [(["up", "fenced", "silent"], True, 1), (["up", "fenced", "up"], False, None)],
)
def test_without_a_controller_only_a_broker_that_responds_is_up(states, is_checked, expected):
    brokers = [BrokerRow(broker_id, "", None, state) for broker_id, state in enumerate(states)]
    assert _count_live_brokers(Health("id", None, is_checked, brokers, [])) == expected
