"""Sends in transactions, from threads, and in unusual processes, on one node."""

import asyncio
import queue
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import freezegun
import pytest

from ottla.app import App, Record, SendError
from ottla.testing import Cluster
from tests.support.app import app_surroundings
from tests.support.app.app_sending import SLOW_SURROUNDINGS, check_surroundings, committed, values


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


def test_concurrent_transactions_are_independent_and_keep_keys_and_timestamps(cluster):
    app, key = App("shop", bootstrap=cluster.bootstrap), uuid.uuid4()

    async def request(number):
        async with app.transaction():
            await app.send("blocks", f"{number}a", key=number, timestamp_ms=now + number)
            await asyncio.sleep(0)
            await app.send("blocks", f"{number}b", key=number, timestamp_ms=now + number)
            if number == 1:
                raise KeyError
            if number == 2:
                await app.send("blocks", bytes(2**21), key=number)  # the broker refuses it

    async def main():
        await app.send("blocks", "plain", key=key, timestamp_ms=now)
        results = await asyncio.gather(*map(request, range(6)), return_exceptions=True)
        await app.stop()
        return results

    now = time.time_ns() // 10**6 - 60_000
    results = asyncio.run(main())
    assert [type(one) for one in results if one] == [KeyError, SendError]
    assert "has not committed" in str(results[2])
    found = {
        (one.value(), one.key(), one.timestamp()[1]) for one in committed(cluster, "blocks", 9)
    }
    assert found == {(b"plain", str(key).encode(), now)} | {
        (b"%d%c" % (n, part), b"%d" % n, now + n) for n in (0, 3, 4, 5) for part in b"ab"
    }


def test_only_the_last_attempt_commits_what_its_threads_sent_even_with_frozen_time(cluster):
    app, days = App("payouts"), []

    @app.listener("orders", exactly_once=True, retry=[0.05, 0.05])
    def pay(order: Record[str]) -> None:
        with ThreadPoolExecutor(2) as pool:
            pool.submit(app.send_sync, "payouts", f"pool {order.attempt}", key=1).result()
        with app.transaction():
            app.send_sync("payouts", f"block {order.attempt}", key=1)
        days.append(datetime.fromtimestamp(time.time(), UTC).date().isoformat())
        if order.attempt < 3:
            raise ConnectionError("the bank does not respond")

    with app.on(cluster, real_delays=True) as run, freezegun.freeze_time("2020-02-02"):
        run.send("orders", "100 euros")
        run.wait(timeout=60)
    assert values(cluster, "payouts", 2) == ["pool 3", "block 3"]
    assert days == ["2020-02-02"] * 3


def test_a_send_from_a_callback_of_the_producer_fails_at_once(cluster):
    outcomes, called = queue.SimpleQueue(), threading.Event()

    def on_statistics(_):
        if called.is_set():
            return
        called.set()
        try:
            outcomes.put(app.send_sync("statistics", "from the callback"))
        except SendError as error:
            outcomes.put(error)

    config = {"stats_cb": on_statistics, "statistics.interval.ms": 50}
    app = App("statistics", bootstrap=cluster.bootstrap, config=config)
    app.send_sync("statistics", "connects")
    assert "inside a callback" in str(outcomes.get(timeout=30))
    asyncio.run(app.stop())


@pytest.mark.skipif(sys.platform != "linux", reason="forking threads is safe only on Linux")
@pytest.mark.parametrize(
    "name", [name for name in app_surroundings.EXPECTED if name not in SLOW_SURROUNDINGS]
)
def test_sends_work_or_are_refused_in_unusual_processes(cluster, name):
    check_surroundings(cluster, name)
