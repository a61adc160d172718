"""Apps whose schema the registry refuses, and apps whose cluster is replaced."""

import asyncio
import json
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, make_dataclass
from functools import partial
from typing import Annotated

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from ottla.app import App, Avro, SendError
from ottla.app.cluster_watch import ClusterWatch, ProducerOutage
from ottla.app.sender import Sender
from ottla.core.errors import ConfigError
from ottla.testing import Cluster
from tests.support.app.outbox_shop import Shop
from tests.support.client.command_line import ottla
from tests.support.http.schema_registry import local_registry
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until

wait_for = partial(async_wait_until, pause_seconds=0.05)
REFUND = {"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "long"}]}
NewOrder = make_dataclass("Order", [("id", int), ("total", int, field(default_factory=int))])


@dataclass
class Order:
    id: int


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


@pytest.mark.parametrize("queue", [False, True])
@in_loop
async def test_a_refused_answer_schema_fails_the_start_and_names_the_field(cluster, queue):
    source, target = cluster.fresh_topic(), cluster.fresh_topic()
    app = App(source, bootstrap=cluster.bootstrap)

    @app.listener(source, to=target, queue=queue)
    async def bill(_: bytes) -> Annotated[NewOrder, Avro()]: ...

    await app.send(target, Order(1), format=Avro())
    with pytest.raises(ConfigError, match=r"listener .*bill .*Order\.total.*constant default"):
        await app.start()


@pytest.mark.parametrize(
    ("sends", "options"),
    [
        (False, {}),
        (False, {"queue": True}),
        (True, {}),
        (True, {"queue": True}),
        (True, {"batch": 2}),
        (True, {"exactly_once": True}),
        (True, {"timeout": 30, "pause_on_outage": False}),
    ],
    ids=str,
)
@in_loop
async def test_records_wait_until_the_registry_accepts_a_schema(
    cluster, monkeypatch, sends, options
):
    monkeypatch.setattr("ottla.app.codecs.registry._REFUSAL_CACHE_MS", 1_000)
    source, target = cluster.fresh_topic(), cluster.fresh_topic()
    with local_registry() as registry:
        app = App(source, bootstrap=cluster.bootstrap, schema_registry=registry.url)

        @app.listener(source, to=target, retry=[], **options)
        async def bill(value) -> Annotated[Order, Avro()] | None:
            if not sends:
                return Order(1)
            for _ in value if "batch" in options else [value]:
                await app.send(target, Order(1), format=Avro())
            return None

        registry.failure = (503, {})
        async with app:
            registry.failure = (409, {"error_code": 409, "message": "Order.id is new"})
            for key in "abc":
                await app.send(source, b"", key=key)
            await wait_for(lambda: "Order.id is new" in str(app.problems()))
            assert app.alive()
            registry.failure = None
            await cluster.aio.wait_for_records(target, 3, timeout=60)
            await wait_for(app.healthy)
    assert len(cluster.records(target)) == 3


class Replaceable:
    """A cluster, and its successor at the same address, whose first id means another schema."""

    def __init__(self, stack):
        self._stack = stack
        self.cluster = stack.enter_context(Cluster(1, topics=["in", "orders"]))
        self._port = int(self.cluster.bootstrap.rpartition(":")[2])

    def replace(self):
        self.cluster.close()
        successor = Cluster(1, topics=["in", "orders"], port=self._port)
        self.cluster = self._stack.enter_context(successor)
        self.registry().register_schema("refunds-value", Schema(json.dumps(REFUND)))

    def registry(self):
        return SchemaRegistryClient(self.cluster.schema_registry_config)

    def values(self, topic):
        """Return the values of a topic, each decoded with the schema that its id names."""
        return [record.value for record in self.cluster.records(topic)]


@pytest.fixture
def place():
    with ExitStack() as stack:
        yield Replaceable(stack)


@in_loop
async def test_running_and_stopped_apps_use_the_schema_ids_of_a_new_cluster(place):
    sender, stopped, service = (App(name, bootstrap=place.cluster.bootstrap) for name in "abc")
    seen = []

    @service.listener("in", to="orders")
    async def copy(order: Annotated[Order, Avro()]) -> Annotated[Order, Avro()]:
        seen.append(order)
        return order

    async with stopped:
        await stopped.send("orders", Order(0), format=Avro())
    async with service:
        await sender.send("in", Order(1), format=Avro())
        await wait_for(lambda: len(place.cluster.records("orders")) == 2)
        with pytest.raises(SendError, match="not committed.*schema ids"):  # noqa: PT012
            async with sender.transaction():
                await sender.send("orders", Order(2), format=Avro())
                await asyncio.to_thread(place.replace)
        await sender.send("in", Order(3), format=Avro())
        await stopped.send("orders", Order(4), format=Avro())
        await place.cluster.aio.wait_for_records("orders", 2, timeout=90)
    assert seen == [Order(1), Order(3)]
    assert sorted(place.values("orders"), key=str) == [{"id": 3}, {"id": 4}]


async def send_during_replacement(place):
    # The producer reconnects so late that the new cluster already has the topic.
    config = dict.fromkeys(["reconnect.backoff.ms", "reconnect.backoff.max.ms"], 15_000)
    config |= {"message.timeout.ms": 120_000, "metadata.recovery.strategy": "none"}
    app = App("shop", bootstrap=place.cluster.bootstrap, config=config)
    await app.send("orders", Order(1), format=Avro())
    place.cluster.pause(1)
    send = asyncio.create_task(app.send("orders", Order(2), format=Avro()))
    await asyncio.sleep(0)
    place.cluster.kill(1)
    await asyncio.to_thread(place.replace)
    try:
        await send
    finally:
        await app.stop()


def test_a_new_cluster_stores_no_old_id_if_the_probe_is_late(place, monkeypatch):
    monkeypatch.setattr(ClusterWatch, "probe_if_in_doubt", lambda _: False)
    with pytest.raises(SendError, match="all brokers are down.*may have the record"):
        asyncio.run(send_during_replacement(place))
    assert place.values("orders") == []


def test_a_send_that_is_withdrawn_too_late_names_the_stored_record(place, monkeypatch):
    monkeypatch.setattr(Sender, "_withdraw_stale_ids", lambda *_: None)
    with pytest.raises(SendError, match="offset 0 has a schema id of the earlier cluster"):
        asyncio.run(send_during_replacement(place))


@in_loop
async def test_a_false_report_of_an_outage_fails_no_send(cluster, monkeypatch):
    """As in confluentinc/librdkafka#299, all brokers seem down although the cluster runs."""
    monkeypatch.setattr(ProducerOutage, "has_occurred", lambda _: True)
    topic = cluster.fresh_topic()
    # The record stays queued for several polls.
    async with App("shop", bootstrap=cluster.bootstrap, config={"linger.ms": 300}) as app:
        assert (await app.send(topic, Order(1), format=Avro())).offset == 0


@pytest.mark.parametrize("registry_is_separate", [False, True])
@in_loop
async def test_an_outage_fails_the_pending_sends_and_keeps_new_ones_in_order(
    place, registry_is_separate
):
    with local_registry() as registry:
        url = registry.url if registry_is_separate else None
        async with App("shop", bootstrap=place.cluster.bootstrap, schema_registry=url) as app:
            await app.send("orders", Order(1), format=Avro())
            place.cluster.pause(1)
            pending = asyncio.create_task(app.send("orders", Order(2), format=Avro()))
            plain = asyncio.create_task(app.send("notes", "plain"))
            await asyncio.sleep(0)
            place.cluster.kill(1)
            with pytest.raises(SendError, match="all brokers are down, and a record with a schema"):
                await pending
            with pytest.raises(SendError, match="because another one has a schema id"):
                await plain
            sends = [app.send("orders", Order(n), format=Avro()) for n in range(3, 9)]
            later = asyncio.gather(*sends, app.send("orders", b"plain"))
            await asyncio.to_thread(place.cluster.start, 1)
            assert [sent.offset for sent in await later] == [1, 2, 3, 4, 5, 6, 7]


@pytest.mark.parametrize("options", [{}, {"queue": True}], ids=str)
@in_loop
async def test_an_answer_with_an_id_outlasts_a_restart_of_its_cluster(place, monkeypatch, options):
    def refuse_login(_):
        raise ConfigError("only librdkafka can log in")

    monkeypatch.setattr("ottla.app.codecs.cluster_registry.cluster_id_of", refuse_login)
    app = App("shop", bootstrap=place.cluster.bootstrap)
    is_sent, paused = asyncio.Event(), asyncio.Event()

    @app.listener("in", to="orders", **options)
    async def bill(value: str) -> Annotated[Order, Avro()] | None:
        if paused.is_set():  # a second delivery must not hide a lost answer
            return None
        if value == "2":
            await is_sent.wait()
            place.cluster.pause(1)
            paused.set()
        return Order(int(value))

    async with app:
        await app.send("in", "1")
        await place.cluster.aio.wait_for_records("orders", 1, timeout=60)
        await app.send("in", "2")
        is_sent.set()
        await paused.wait()
        place.cluster.kill(1)
        await asyncio.to_thread(place.cluster.start, 1)
        await place.cluster.aio.wait_for_records("orders", 1, timeout=90)
    assert place.values("orders") == [{"id": 1}, {"id": 2}]


@pytest.mark.parametrize("options", [{}, {"queue": True}, {"exactly_once": True}], ids=str)
@in_loop
async def test_a_new_cluster_stores_no_answer_with_an_old_id(place, options):
    app = App("shop", bootstrap=place.cluster.bootstrap)
    is_sent, paused = asyncio.Event(), asyncio.Event()

    @app.listener("in", to="orders", **options)
    async def bill(value: str) -> Annotated[Order, Avro()]:
        if value == "2" and not paused.is_set():
            await is_sent.wait()
            place.cluster.pause(1)
            paused.set()
        return Order(int(value))

    async with app:
        await app.send("in", "1")
        await place.cluster.aio.wait_for_records("orders", 1, timeout=60)
        await app.send("in", "2")
        is_sent.set()
        await paused.wait()
        await asyncio.sleep(0.3)  # the answer reaches the producer
        place.cluster.kill(1)
        await asyncio.to_thread(place.replace)
        # Without this setting, a queue has the fault of the next test.
        ottla(place.cluster.bootstrap, "config set --group shop share.auto.offset.reset=earliest")
        await app.send("in", "3")
        await place.cluster.aio.wait_for_records("orders", 1, timeout=90)
    assert place.values("orders") == [{"id": 3}]


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="A running queue skips the first records of a new cluster that replaces its cluster.",
)
@in_loop
async def test_a_running_queue_receives_the_first_record_of_a_new_cluster(place):
    app = App("shop", bootstrap=place.cluster.bootstrap)
    seen, is_replaced = [], asyncio.Event()

    @app.listener("in", queue=True, workers=1)
    async def work(value: str) -> None:
        seen.append(value)
        await is_replaced.wait()  # a busy queue fetches nothing

    def has_seen_a_later_record():
        place.cluster.send("in", "later")
        return "later" in seen

    async with app:
        await app.send("in", "old")
        await wait_for(lambda: seen)
        await asyncio.to_thread(place.replace)
        place.cluster.send("in", "first")
        is_replaced.set()
        await wait_for(has_seen_a_later_record)
    assert "first" in seen


def test_an_event_in_an_outbox_gets_the_schema_id_of_the_cluster_that_receives_it(place, tmp_path):
    with closing(Shop(place.cluster, tmp_path / "shop.db")) as shop:
        shop.add(Order(1), topic="orders", format=Avro())
    place.replace()
    with closing(Shop(place.cluster, tmp_path / "shop.db")) as shop:
        shop.drain()
    assert place.values("orders") == [{"id": 1}]
