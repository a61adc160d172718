import pytest
from fastapi.testclient import TestClient

from shop import api


@pytest.fixture
def client(ottla_cluster):
    with TestClient(api) as client:
        ottla_cluster.wait_for_assignment("shop")
        yield client


def test_an_order_is_sent(client, ottla_cluster):
    client.put("/orders/1", params={"product": "book"})
    assert ottla_cluster.wait_for_record("orders").value == {"id": 1, "product": "book"}


def test_an_order_needs_a_product(client, ottla_cluster):
    assert client.put("/orders/2").status_code == 422
    ottla_cluster.assert_no_record("orders")


def test_a_payment_is_noted(client, ottla_cluster):
    ottla_cluster.send("payments", {"order": 3})
    ottla_cluster.wait_caught_up("shop")
    assert client.get("/paid").json() == [3]
