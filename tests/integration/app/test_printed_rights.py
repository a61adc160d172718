"""An app works with just the rights that `ottla run --rights` prints, and names a missing one."""

from __future__ import annotations

import asyncio
import itertools
import logging
import runpy
import shlex
import sys
from contextlib import nullcontext

import pytest

from ottla.app import SendError
from ottla.app.serving import process
from ottla.cli.options import common
from ottla.client import Admin, ClientOptions
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.apply.rights import parse_right
from tests.support.client.command_line import run_in_process
from tests.support.waiting import async_wait_until

PASSWORD = "a long password"
NUMBERS = itertools.count()
PROGRAM = """
from dataclasses import dataclass
from typing import Annotated

import sqlalchemy as sql

from ottla.app import App, Avro, Reject
from ottla.app.sqlalchemy import Outbox

print("this line is no command")
app, metadata, seen = App("NAME"), sql.MetaData(), set()
engine = sql.create_engine(DATABASE)
outbox = Outbox(app, engine, metadata, name="NAME.events")


@dataclass
class Order:
    id: int


@app.listener("NAME.orders", to="NAME.jobs", group="NAME's billing")
def bill(order: Annotated[Order, Avro()]) -> Annotated[Order, Avro()]:
    if order.id == 0:
        raise Reject("no id")
    return order


@app.listener("NAME.jobs", group="NAME.workers", queue=True, retry=[0.1, ...])
def work(order: Annotated[Order, Avro()]):
    raise Reject("done")


@app.listener("NAME.orders.dlt", "NAME.jobs.dlt", group="NAME.audit", exactly_once=True)
def audit(value: bytes):
    seen.add(value[5:])


def place_orders():
    with engine.begin() as connection:
        for id in (0, 1):
            outbox.send(connection, "NAME.orders", Order(id), format=Avro())
"""


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, secure=True) as cluster:
        yield cluster


class Shop:
    """The program under a new name, with a user of that name who has no rights yet."""

    def __init__(self, cluster, folder):
        self.cluster, self.name = cluster, f"shop{next(NUMBERS)}"
        file = folder / f"rights_{self.name}.py"
        database = repr(f"sqlite:///{folder / 'shop.db'}")
        file.write_text(PROGRAM.replace("NAME", self.name).replace("DATABASE", database))
        options = "--rights", self.name, "--sends-to", f"{self.name}.orders"
        lines = run_in_process("run", str(file), *options).output.decode().splitlines()
        self.commands = [line for line in lines if not line.startswith("#")]
        self.program = runpy.run_path(str(file))
        self.program["metadata"].create_all(self.program["engine"])
        self.app = self.program["app"]
        login = {"sasl.username": self.name, "sasl.password": PASSWORD}
        self.app.connect(None, cluster.client_config | login)
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_password(self.name, PASSWORD)
            for topic in ("orders", "jobs", "orders.dlt", "jobs.dlt"):
                admin.create_topic(f"{self.name}.{topic}", partitions=1)

    def grant(self, command):
        program, *words = shlex.split(command)
        assert program == "ottla"
        run_in_process(*words, "--bootstrap", self.cluster.bootstrap)

    def grant_all_but(self, words):
        """Grant the printed rights except one, and return the command for that one."""
        left_out = f"ottla acl allow User:{self.name} {words.replace('NAME', self.name)}"
        assert left_out in self.commands
        others = [line.removeprefix("ottla acl ") for line in self.commands if line != left_out]
        with Admin(self.cluster.bootstrap, security=self.cluster.security) as admin:
            admin.create_acls([acl for line in others for acl in parse_right(line)])
        return left_out

    def has_both_dead_letters(self):
        return len(self.program["seen"]) == 2


@pytest.fixture
def shop(cluster, tmp_path, monkeypatch):
    options = ClientOptions.make(30, security=cluster.security)
    monkeypatch.setattr(common, "client_options", lambda *_, **__: options)
    monkeypatch.setattr(sys, "path", list(sys.path))
    shop = Shop(cluster, tmp_path)
    yield shop
    shop.program["engine"].dispose()


def test_the_printed_commands_suffice(shop, caplog):
    caplog.set_level(logging.INFO, "ottla.app")
    for command in shop.commands:
        shop.grant(command)

    async def run():
        async with shop.app:
            await asyncio.to_thread(shop.program["place_orders"])
            await async_wait_until(shop.has_both_dead_letters, pause_seconds=0.05)
            assert shop.app.problems() == []

    asyncio.run(run())
    assert "authorization failed" not in caplog.text.lower()
    assert "ottla acl" not in caplog.text


@pytest.mark.parametrize(
    "words",
    [
        "write transactional-id:NAME.events-outbox- --prefix",
        "read group:NAME.events-outbox- --prefix",
        "read group:NAME.audit",
        "write transactional-id:NAME.audit- --prefix",
        "describe-configs,alter-configs group:NAME.workers.retry",
        "write,create topic:NAME.jobs.NAME.workers.retry",
    ],
)
def test_a_refused_start_names_the_command_that_was_left_out(shop, words, monkeypatch):
    # A start waits only briefly for the relay, which logs the command if it is refused later.
    monkeypatch.setattr("ottla.app.relay.runner._REACH_SECONDS", 60)
    monkeypatch.setattr("ottla.app.relay.runner._START_SECONDS_MAX", 60)
    command = shop.grant_all_but(words)
    with pytest.raises(OttlaError) as raised:
        asyncio.run(shop.app.start())
    assert f"run `{command}`" in str(raised.value)


@pytest.mark.parametrize(
    ("words", "quoted_words"),
    [
        ("write,create topic:NAME.orders", None),
        ("read topic:NAME.orders", None),
        ("write,create topic:NAME.jobs", None),
        ("write,create topic:NAME.orders.dlt", None),
        ("read group:NAME.workers", None),
        ("read topic:NAME.jobs", None),
        ("create topic:dlq.NAME.workers", None),
        ("read,write subject:NAME.jobs-value", "write subject:NAME.jobs-value"),
    ],
)
def test_a_refusal_at_work_names_the_command(shop, caplog, words, quoted_words):
    caplog.set_level(logging.INFO, "ottla.app")
    shop.grant_all_but(words)
    expected = f"ottla acl allow User:NAME {quoted_words or words}".replace("NAME", shop.name)

    async def run():
        try:
            async with shop.app:
                await asyncio.to_thread(shop.program["place_orders"])
                await async_wait_until(
                    lambda: expected in caplog.text, pause_seconds=0.05, seconds_max=20
                )
                await shop.app.stop(0.1)
        except OttlaError as error:  # a member can be refused before the start ends
            return str(error)
        return caplog.text

    assert expected in asyncio.run(run())


def test_an_app_with_refused_events_does_not_say_running_and_recovers(shop, caplog, monkeypatch):
    # After a stop, the host's timers would end the process of pytest.
    monkeypatch.setattr(process, "_call_later", lambda *_: None)
    monkeypatch.setattr(process.faulthandler, "dump_traceback_later", lambda *_, **__: None)
    caplog.set_level(logging.INFO, "ottla.app")
    command = shop.grant_all_but("write,create topic:NAME.orders")
    shop.program["place_orders"]()

    async def run():
        serving = asyncio.create_task(process._serve(shop.app, process._ProcessHost(5)))
        await async_wait_until(lambda: "lacks rights" in caplog.text, pause_seconds=0.05)
        assert command in shop.app.problems()[0]
        await asyncio.to_thread(shop.grant, command)
        await async_wait_until(shop.has_both_dead_letters, pause_seconds=0.05)
        await shop.app.stop()
        await serving

    asyncio.run(run())
    assert "is running" not in caplog.text


@pytest.mark.parametrize(
    ("words", "is_transaction"),
    [
        ("write,create topic:NAME.orders", False),
        ("write,create topic:NAME.orders", True),
        ("write transactional-id:NAME- --prefix", True),
    ],
)
def test_a_refused_send_names_the_command(shop, words, is_transaction):
    command = shop.grant_all_but(words)
    block = shop.app.transaction() if is_transaction else nullcontext()
    with pytest.raises(SendError) as raised, block:
        shop.app.send_sync(f"{shop.name}.orders", b"order")
    asyncio.run(shop.app.stop())
    assert command in str(raised.value)


def test_a_process_without_the_lease_checks_the_group_of_the_relay(shop):
    command = shop.grant_all_but("read group:NAME.events-outbox- --prefix")
    with shop.program["engine"].begin() as connection:
        connection.exec_driver_sql(
            "INSERT INTO ottla_outbox_relay (id, name, owner, beat) VALUES (1, ?, '-other', 0)",
            (f"{shop.name}.events-outbox-0",),
        )
    with pytest.raises(OttlaError) as raised:
        asyncio.run(shop.app.start())
    assert command in str(raised.value)
