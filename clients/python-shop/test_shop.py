"""The shop on a real broker. The fixture `ottla_cluster` comes with Ottla."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from ottla.app.testing import Run
from ottla.testing import Cluster, ErrorCode
from shop import mailbox, warehouse
from shop.models import Order, Reservation, StockMovement
from shop.services import app


@pytest.fixture
def run(ottla_cluster: Cluster) -> Iterator[Run]:
    with app.on(ottla_cluster) as run:
        yield run


def place(run: Run, *orders: Order) -> None:
    for order in orders:
        run.send("shop-orders", order, key=order.customer)


def reserved(run: Run, count: int) -> list[str]:
    return [run.next("reservations", Reservation).value.order_id for _ in range(count)]


def test_an_order_is_reserved_although_the_broker_refuses_writes(
    run: Run, ottla_cluster: Cluster
) -> None:
    with ottla_cluster.fail("Produce", ErrorCode.NOT_ENOUGH_REPLICAS, times=2) as fault:
        place(run, Order("1", "alice", "pen", 2))
        assert run.next("reservations").value == Reservation("1", "alice", "pen", 2, "A1")
        assert fault.hits == 2
    movement = run.next("stock-movements", StockMovement)
    assert (movement.key, movement.value) == ("pen", StockMovement("1", "pen", -2))


def test_bad_orders_become_dead_letters_and_the_next_order_continues(run: Run) -> None:
    with patch.object(warehouse, "reserve", wraps=warehouse.reserve) as reserve:
        run.send("shop-orders", b"\xff no JSON", key="bob")
        place(run, Order("2", "bob", "unicorn", 1), Order("3", "bob", "ink", 1))
        assert reserved(run, 1) == ["3"]
    assert [call.args[0].id for call in reserve.call_args_list] == ["2", "2", "2", "3"]
    assert run.dead_letter("shop-orders").value == b"\xff no JSON"
    assert run.dead_letter("shop-orders").failure.message == "there is no unicorn"


def test_a_failure_between_two_sends_leaves_no_second_reservation(run: Run) -> None:
    results = [
        OSError("no connection"),
        StockMovement("4", "pen", -1),
        StockMovement("5", "pen", -1),
    ]
    with patch.object(warehouse, "movement_of", side_effect=results):
        place(run, Order("4", "carol", "pen", 1), Order("5", "carol", "pen", 1))
        assert reserved(run, 2) == ["4", "5"]


def test_a_customer_is_notified_in_order(run: Run) -> None:
    for number in range(20):
        run.send("reservations", Reservation(str(number), "erin", "ink", 1, "A2"), key="erin")
    run.wait()
    assert mailbox.mails_to("erin") == [f"order {n}: 1 x ink reserved, shelf A2" for n in range(20)]


def test_the_demonstration_ends_by_itself(ottla_cluster: Cluster) -> None:
    process = subprocess.run(
        [sys.executable, "-m", "shop"],
        cwd=Path(__file__).parent,
        env={**os.environ, "OTTLA_BOOTSTRAP": ottla_cluster.bootstrap},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert process.returncode == 0, process.stderr
    assert "to 'operator': 'from shop-orders: " in process.stderr
