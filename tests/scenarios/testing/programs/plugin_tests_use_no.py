import os

from ottla.app import App
from ottla.client import Consumer


def test_sends(ottla_cluster):
    App("shop").send_sync("orders", 1)


def test_reads(ottla_cluster):
    assert ottla_cluster.records("orders") == []
    with Consumer(ottla_cluster.bootstrap) as consumer:
        consumer.assign_topic("orders", "earliest")
        assert consumer.poll(30)[0].value == b"1"


def test_without_a_fixture():
    assert os.environ["OTTLA_BOOTSTRAP"] == "production.invalid"
