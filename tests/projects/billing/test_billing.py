import threading

import billing
import pytest


@pytest.fixture(autouse=True)
def service(ottla_cluster):
    stop = threading.Event()
    thread = threading.Thread(target=billing.run, args=[stop], daemon=True)
    thread.start()
    ottla_cluster.wait_for_assignment("billing")
    yield
    stop.set()
    thread.join()


def test_an_order_is_billed(ottla_cluster):
    ottla_cluster.send("orders", {"id": 1, "cents": 250}, key="alice")
    invoice = ottla_cluster.wait_for_record("invoices", key="alice")
    assert invoice.value == {"order": 1, "cents": 250}


def test_a_gift_is_not_billed(ottla_cluster):
    ottla_cluster.send("orders", {"id": 2, "cents": 0}, key="alice")
    ottla_cluster.wait_caught_up("billing")
    ottla_cluster.assert_no_record("invoices")
