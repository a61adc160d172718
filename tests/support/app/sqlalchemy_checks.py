"""A program that checks listeners and the outbox with SQLAlchemy. Arguments: a folder, 3 topics."""

import asyncio
import sys

import psycopg
import pytest
from sqlalchemy import MetaData, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from ottla.app import App
from ottla.app.sqlalchemy import Outbox
from tests.support.waiting import async_wait_until

folder, plain_topic, async_topic, _ = sys.argv[1:]
small = create_engine(f"sqlite:///{folder}/sqlalchemy.db")
engine = create_engine("postgresql+psycopg:///bank")
async_engine = create_async_engine("postgresql+asyncpg:///bank")
scoped, lasting = scoped_session(sessionmaker(engine)), AsyncSession(async_engine)
observer = psycopg.connect(dbname="bank", autocommit=True)
PID = text("SELECT pg_backend_pid()")
# asyncpg may report a dropped connection with this error. If SQLAlchemy is too old to know it, it
# notices the loss only at the next attempt.
ASYNC_RETRY = [0] if hasattr(async_engine.dialect.dbapi, "InternalClientError") else [0, 0]

app, only_outbox, metadata = App("sqlalchemy-checks"), App("only-outbox"), MetaData()
outbox, async_outbox = Outbox(only_outbox, small, metadata), Outbox(app, async_engine, metadata)
metadata.create_all(small)
metadata.create_all(engine)
calls = {plain_topic: [], async_topic: []}


def note(topic, number, pid):
    if number == 2:
        observer.execute("SELECT pg_terminate_backend(%s, 60000)", [pid])
    calls[topic].append(number)


@app.listener(plain_topic, retry=[0], pause_on_outage=False)
def plain(number: int) -> None:
    note(plain_topic, number, scoped.scalar(PID))


@app.listener(
    async_topic, retry=ASYNC_RETRY, pause_on_outage=False, group="sqlalchemy-checks-async"
)
async def awaited(number: int) -> None:
    note(async_topic, number, await lasting.scalar(PID))


async def main():
    with pytest.raises(TypeError, match="Session or Connection"):
        outbox.send(small, plain_topic, -1)
    with Session(small) as session:
        outbox.send(session, plain_topic, -1, key=7)
        session.rollback()
        for number in range(3):
            outbox.send(session, plain_topic, number, key=7)
        session.commit()
    with small.begin() as connection:
        for number in range(3, 6):
            outbox.send(connection, plain_topic, number, key=7)
    async with AsyncSession(async_engine) as session:
        await async_outbox.send(session, async_topic, -1, key=7)
        await session.rollback()
        for number in range(3):
            await async_outbox.send(session, async_topic, number, key=7)
        await session.commit()
    async with async_engine.begin() as connection:
        for number in range(3, 6):
            await async_outbox.send(connection, async_topic, number, key=7)
    async with app, only_outbox:
        await async_wait_until(lambda: all(len(found) >= 6 for found in calls.values()))
    assert list(calls.values()) == [list(range(6))] * 2, calls
    await lasting.close()
    await async_engine.dispose()


asyncio.run(main())
