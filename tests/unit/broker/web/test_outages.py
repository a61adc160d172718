"""What the console says while the cluster does not respond."""

from types import SimpleNamespace

import pytest

from broker.http.site.messages import BrokerRow, Health
from broker.http.site.problems import Problem
from broker.web.clients import LocalBrokerFirstCluster
from broker.web.console.app import Console
from broker.web.console.overview import _count_live_brokers
from broker.web.console.page import PageDeclaration
from broker.web.records.writing import _to_problem
from ottla.client import Admin
from ottla.client.errors import ConnectionLostError, DeadlineError
from tests.support.client.fake_kafka import FakeKafka, FakeTransport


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


def test_a_refused_request_does_not_break_the_next_one(monkeypatch):
    def refuse(transport, timeout_ms):
        transport.answers.popleft()
        raise Problem(429, "the quota is exceeded")

    kafka = FakeKafka()
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        admin.list_topics()
        monkeypatch.setattr(FakeTransport, "receive", refuse)
        with pytest.raises(Problem):
            admin.list_topics()
        monkeypatch.undo()
        assert admin.list_topics() == []


def test_a_write_in_doubt_is_not_reported_as_failed():
    error = DeadlineError("producing did not succeed")
    error.__cause__ = ConnectionLostError("the broker does not answer")
    detail = _to_problem(error, 0, 1, is_in_doubt=True).detail
    assert "did not succeed" not in detail
    assert "the broker does not answer" in detail
