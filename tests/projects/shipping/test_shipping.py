import pytest
from faststream import TestApp
from shipping import app


@pytest.fixture
async def kafka(ottla_cluster):
    async with TestApp(app):
        await ottla_cluster.aio.wait_for_assignment("shipping")
        await ottla_cluster.aio.wait_for_consumer("pings")
        yield ottla_cluster.aio


@pytest.mark.parametrize(("express", "days"), [(True, 1), (False, 3)])
async def test_a_paid_order_is_shipped(kafka, express, days):
    await kafka.send("payments", {"order": 1, "express": express})
    parcel = await kafka.wait_for_record("parcels")
    assert parcel.value == {"order": 1, "days": days}


async def test_a_ping_gets_a_response(kafka):
    await kafka.send("pings", "hello")
    assert (await kafka.wait_for_record("pongs")).value == "HELLO"
