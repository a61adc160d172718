"""`app.on(cluster)`, and what it makes visible: lifespan, health, metrics and spans."""

import asyncio
import queue
import threading
from dataclasses import dataclass
from typing import Annotated

import anyio
import pytest
from fastapi import FastAPI
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client import REGISTRY
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route
from starlette.testclient import TestClient

from ottla.app import Answer, App, Avro, Record
from ottla.app.testing import DifferenceWarning, OutageWarning
from ottla.client import Producer
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.http.schema_registry import local_registry
from tests.support.waiting import wait_until

TRACE_ID = 0xABC
TRACEPARENT = {"traceparent": f"00-{TRACE_ID:032x}-{7:016x}-01"}


@dataclass
class Order:
    parts: int


@dataclass
class Invoice:
    cents: int


def billing(name="billing", config=None, **options):
    app = App(name, config=config)

    @app.listener("orders", to="invoices", **options)
    async def bill(order: Order) -> Invoice:
        return Invoice(100 // order.parts)

    return app


@pytest.mark.parametrize("options", [{}, {"exactly_once": True}, {"queue": True}], ids=str)
def test_one_app_serves_many_tests_with_or_without_a_reset(cluster, options):
    app = billing(**options)
    for parts in (1, 2, 4):
        with app.on(cluster) as run:
            run.send("orders", Order(parts), key="alice")
            run.wait(timeout=60)
            invoice = run.next("invoices", timeout=60)
        assert (invoice.key, invoice.value) == ("alice", Invoice(100 // parts))
        if parts == 2:
            cluster.reset()
    with pytest.raises(OttlaError, match="has stopped"):
        run.next("invoices", timeout=60)


@pytest.mark.parametrize("options", [{}, {"queue": True}], ids=str)
def test_a_run_skips_the_records_and_retries_of_earlier_tests(cluster, options):
    app = billing(retry=[2], **options)
    with app.on(cluster, real_delays=True) as run:
        run.send("orders", Order(0), key="alice")
        if options:
            run.next("orders.billing.retry", bytes, timeout=60)
    with Producer(cluster.bootstrap) as producer:
        producer.send("orders", b'{"parts": 1}', b"alice")
        producer.flush()
        cluster.begin_test()
        producer.send("orders", b'{"parts": 2}', b"alice")
    with app.on(cluster) as run:
        assert run.next("invoices", timeout=60).value == Invoice(50)
        run.send("orders", Order(0), key="bob")
        assert run.dead_letter("orders", timeout=60).key == "bob"
        run.send("orders", Order(4), key="alice")
        run.wait(timeout=60)
        cluster.begin_test()  # a fixture keeps the run
        run.send("orders", Order(5), key="alice")
        assert run.next("invoices", timeout=60).value == Invoice(20)


def test_a_run_warns_of_the_listeners_that_production_would_pause(cluster, recwarn):
    app = App("warned")

    @app.listener("orders", group="a")
    async def pauses(order: str) -> None:
        raise RuntimeError

    @app.listener("orders", group="b", outage_on=())
    async def continues(order: str) -> None:
        raise RuntimeError

    with app.on(cluster) as run:
        for customer in ("ann", "bob"):
            run.send("orders", "unicorn", key=customer)
        run.wait(timeout=60)
    (warning,) = [one for one in recwarn if one.category is OutageWarning]
    assert "listener pauses would pause after RuntimeError" in str(warning.message)
    assert warning.filename == __file__


def test_failures_appear_as_dead_letters_and_in_the_metrics(cluster):
    def count(name, **labels):
        labels = {"app": "counted", **(labels or {"listener": "bill"})}
        return REGISTRY.get_sample_value(f"ottla_app_{name}_total", labels)

    app = billing("counted", retry=[600, 600])
    assert count("dead_letter_records") == 0
    with app.on(cluster) as run:
        sent = run.send("orders", Order(0), key="bob")
        run.send("orders", b"{", key="bob")
        run.send("orders", Order(5), key="bob")
        letter = run.dead_letter("orders", timeout=60)
        assert run.dead_letter("orders.dlt", timeout=60).value == b"{"
        assert run.next("invoices", dict, timeout=60).value == {"cents": 20}
        with pytest.raises(OttlaError, match="orders.dlt"):
            run.dead_letter("order", timeout=60)

    assert (letter.key, letter.failure.offset) == ("bob", sent.offset)
    assert letter.failure.exception == "ZeroDivisionError"
    assert (count("handled_records"), count("sent_records", topic="invoices")) == (1, 1)
    assert (count("failed_attempts"), count("dead_letter_records")) == (4, 2)
    assert count("handler_seconds") > 0
    assert app.listeners[0].retry == (600, 600)
    assert app.tracer is None  # OpenTelemetry is imported, but not configured


def test_a_time_out_reports_the_failures_and_the_line_where_a_handler_waits(cluster):
    app = billing(retry=[600])
    began, release = threading.Event(), threading.Event()

    @app.listener("slow", group="slow")
    async def hang(_: str) -> None:
        began.set()
        await asyncio.to_thread(release.wait, 60)

    with app.on(cluster, real_delays=True) as run:
        run.send("orders", Order(0), key="fails")
        run.send("orders", Order(1), key="passes")
        run.send("slow", "x")
        run.next("invoices", timeout=60)
        assert began.wait(60)
        with pytest.raises(TimeoutError) as raised:
            run.next("invoices", timeout=0.05)
        with pytest.raises(TimeoutError, match="listener bill did not finish"):
            run.wait(timeout=0.05)
        release.set()

    report = str(raised.value)
    assert "the test sent 2 to orders, 1 to slow" in report
    assert "listener bill (orders): handled 1, failed attempts 1, dead letters 0" in report
    assert f"still running at {__file__}:{hang.__code__.co_firstlineno + 3}" in report
    assert isinstance(raised.value.__cause__, ZeroDivisionError)


def test_a_lifespan_can_hold_a_task_group_and_its_failure_reaches_the_test(cluster):
    groups = [anyio.create_task_group]
    app = App("grouped", lifespan=lambda _: groups.pop()())
    with app.on(cluster):
        assert not groups
    with pytest.raises(IndexError), app.on(cluster):
        pass
    assert app.bootstrap is None


def test_a_run_uses_the_formats_of_the_listener(cluster):
    with local_registry() as registry:
        app = App("avro", schema_registry=registry.url)

        @app.listener("orders", to="invoices")
        def bill(order: Annotated[Order, Avro()]) -> Annotated[Invoice, Avro()]:
            return Invoice(order.parts)

        with app.on(cluster) as run:
            with pytest.warns(DifferenceWarning, match="format=Avro"):
                run.send("orders", Order(7))
            assert run.next("invoices", timeout=60).value == Invoice(7)
            with pytest.raises(OttlaError, match="topic orders, partition 0, offset 0"):
                run.next("orders", dict, timeout=60)


def test_faults_reach_the_app_and_spare_the_test(cluster):
    with billing().on(cluster) as run:
        with cluster.fail("Produce", "NOT_ENOUGH_REPLICAS") as fault:
            run.send("orders", Order(1))
            fault.wait()
        assert run.next("invoices", timeout=60).value == Invoice(100)


def test_the_identity_of_the_test_cluster_replaces_that_of_the_app(cluster, monkeypatch):
    monkeypatch.setenv("OTTLA_USER", "production")
    config = {"security.protocol": "SSL", "ssl.key.location": "production.key"}
    app = billing(config=config)
    with Cluster(brokers=1, secure=True) as secure:
        for one in (secure, cluster):
            with app.on(one) as run:
                run.send("orders", Order(1))
                assert run.next("invoices", timeout=60).value == Invoice(100)
    assert (app.bootstrap, app.config) == (None, config)


@pytest.mark.parametrize("framework", [FastAPI, Starlette])
def test_a_web_application_starts_and_stops_the_listeners(cluster, framework):
    app, topic = App("web", bootstrap=cluster.bootstrap), cluster.fresh_topic()
    seen = queue.Queue()

    @app.listener(topic)
    async def receive(order: Order) -> None:
        seen.put((order, id(asyncio.get_running_loop())))

    async def place(_):
        await app.send(topic, Order(3))
        return JSONResponse(id(asyncio.get_running_loop()))

    api = framework(routes=[Route("/", place, methods=["POST"])], lifespan=app.lifespan)
    with TestClient(api) as client:
        loop = client.post("/").json()
        assert seen.get(timeout=60) == (Order(3), loop)
        assert app.healthy()
    assert not app.healthy()


def test_health_turns_false_without_the_cluster_and_true_with_it(cluster):
    app = billing(config={"session.timeout.ms": 1_000, "heartbeat.interval.ms": 100})
    with app.on(cluster) as run:
        wait_until(app.healthy)
        cluster.kill(1)
        wait_until(lambda: not app.healthy())
        cluster.start(1)
        wait_until(app.healthy)
        run.send("orders", Order(1))
        assert run.next("invoices", timeout=60).value == Invoice(100)


@pytest.fixture
def spans(monkeypatch):
    """Returns the finished spans with a name."""
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)  # the setter works only once
    return lambda name: [span for span in exporter.get_finished_spans() if span.name == name]


def test_a_trace_continues_through_listeners_and_their_answers(cluster, spans):
    app = billing()

    @app.listener("invoices", to="mails", group="mail")
    def mail(invoice: Record[Invoice]) -> Answer[str]:
        with trace.get_tracer("user").start_as_current_span("render"):
            return Answer("dear", headers=invoice.headers)

    with app.on(cluster) as run:
        run.send("orders", Order(1), key="alice", headers={**TRACEPARENT, "baggage": "shop=7"})
        headers = run.next("mails", timeout=60).headers

    names = ("process orders", "send invoices", "process invoices", "send mails")
    chain = [span for name in names for span in spans(name)]
    ids = [span.context.span_id for span in chain]
    assert [span.parent.span_id for span in chain] == [7, *ids[:3]]
    assert [span.kind.name for span in chain] == ["CONSUMER", "PRODUCER"] * 2
    assert spans("render")[0].parent.span_id == ids[2]
    assert headers["traceparent"].decode().startswith(f"00-{TRACE_ID:032x}-{ids[3]:016x}")
    assert headers["baggage"] == b"shop=7"
    expected = {
        "messaging.system.name": "kafka",
        "messaging.operation.type": "process",
        "messaging.destination.name": "orders",
        "messaging.consumer.group.name": "billing",
        "kafka.offset": 0,
    }
    assert expected.items() <= chain[0].attributes.items()
    assert "alice" not in chain[0].to_json()


def test_the_span_of_a_batch_links_to_its_senders_and_records_a_failure(cluster, spans):
    app = App("batches")

    @app.listener("orders", batch=10, retry=[])
    def store(orders: list[Order]) -> None:
        raise KeyError

    with app.on(cluster) as run:
        app.send_sync("orders", Order(1))
        run.dead_letter("orders", timeout=60)
        run.send("orders", Order(2), headers={"traceparent": b"\xff", "baggage": None})
        assert run.dead_letter("orders", timeout=60).failure.exception == "KeyError"

    linked, damaged = spans("process orders")
    assert [link.context.span_id for link in linked.links] == [
        spans("send orders")[0].context.span_id
    ]
    assert (linked.parent, damaged.links) == (None, ())
    assert (linked.status.is_ok, linked.attributes["error.type"]) == (False, "KeyError")
    assert linked.attributes["messaging.batch.message_count"] == 1
