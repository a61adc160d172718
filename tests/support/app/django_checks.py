"""A program that checks listeners and the outbox with Django. Arguments: a folder, three topics."""

import asyncio
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import django
import psycopg
import pytest
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction

from ottla.app import App, Record
from ottla.app.database_connections import implicit_dependencies
from ottla.app.django import Outbox
from tests.support.waiting import async_wait_until

NOW_MS = int(time.time()) * 1000
folder, plain_topic, async_topic, pool_topic = sys.argv[1:]
settings.configure(
    DEBUG=True,
    INSTALLED_APPS=["ottla.app.django"],
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "bank"},
        "small": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{folder}/django.db"},
    },
)
django.setup()
call_command("makemigrations", "ottla", check=True, dry_run=True)
call_command("migrate", database="small")

app = App("django-checks")
outbox = Outbox(app, using="small")
calls = {plain_topic: [], async_topic: [], pool_topic: []}
pool = ThreadPoolExecutor(1)
observer = psycopg.connect(dbname="bank", autocommit=True)


def query(record):
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        (pid,) = cursor.fetchone()
    if record.value == 2:
        observer.execute("SELECT pg_terminate_backend(%s, 60000)", [pid])
    calls[record.topic].append((record, pid, len(connection.queries)))


@app.listener(plain_topic, retry=[0], pause_on_outage=False)
def plain(record: Record[int]) -> None:
    query(record)


@app.listener(async_topic, retry=[0], pause_on_outage=False, group="django-checks-async")
async def awaited(record: Record[int]) -> None:
    await sync_to_async(query)(record)


@app.listener(pool_topic, retry=[0], pause_on_outage=False, group="django-checks-pool")
async def pooled(record: Record[int]) -> None:
    await asyncio.wrap_future(pool.submit(query, record))


with pytest.raises(transaction.TransactionManagementError, match="atomic"):
    outbox.send(plain_topic, -1)
with transaction.atomic("small"):
    outbox.send(plain_topic, -1, key=7)
    transaction.set_rollback(True, "small")
with transaction.atomic("small"):
    for number in range(8):
        for topic in calls:
            outbox.send(topic, number, key=7, headers={"h": b"\xff"}, timestamp_ms=NOW_MS)

with transaction.atomic():  # as in a TestCase
    own = connection.connection
    connection.close_at = -1e9
    for around in implicit_dependencies(app.listeners[0]):
        list(around())
    assert not own.closed


async def main():
    async with app:
        await async_wait_until(lambda: all(len(found) >= 8 for found in calls.values()))
    for found in calls.values():
        assert [record.value for record, _, _ in found] == list(range(8)), found
        assert 2 <= len({pid for _, pid, _ in found}) <= 4, "connections are not reused"
        first = found[0][0]
        assert (first.key, first.headers["h"], first.timestamp_ms) == ("7", b"\xff", NOW_MS)
        assert len({record.headers["ottla-event-id"] for record, _, _ in found}) == 8
    assert {queries for _, _, queries in calls[plain_topic]} == {1}
    pids = [pid for _, pid, _ in calls[plain_topic] + calls[async_topic]]
    still_open = "SELECT pid FROM pg_stat_activity WHERE pid = ANY(%s)"
    await async_wait_until(lambda: not observer.execute(still_open, [pids]).fetchall())


asyncio.run(main())
