import gc
import threading
import weakref
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from confluent_kafka import KafkaError, KafkaException

from ottla.app import App, SendError, batch_producer
from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.engine.writer import CommitBatch, Writer
from ottla.app.interfaces import Services
from tests.support.waiting import SECONDS_MAX


class RefusingProducer:
    def __init__(self, settings):
        pass

    def send_offsets_to_transaction(self, *arguments):
        raise KafkaException(KafkaError(KafkaError.ILLEGAL_GENERATION))

    def fenced(self, *arguments, **options):
        del self  # librdkafka's methods have no frame
        raise KafkaException(KafkaError(KafkaError._FATAL))

    init_transactions = commit_transaction = abort_transaction = produce = fenced

    def flush(self, seconds):
        return 0


@pytest.mark.parametrize(
    "call",
    [
        lambda one: one.init_transactions(1),
        lambda one: one.commit([], None),
        lambda one: one.abort(),
        lambda one: one.write([(None, "topic", b"value", None, None, -1)]),
    ],
    ids=["init", "commit", "abort", "write"],
)
def test_an_error_does_not_keep_the_producer_for_the_event_loop_to_free(monkeypatch, call):
    monkeypatch.setattr(batch_producer, "Producer", RefusingProducer)
    monkeypatch.setattr(batch_producer.BatchProducer, "_send_offsets", lambda *_: None)
    one = batch_producer.BatchProducer({"socket.timeout.ms": 1000}, threading.Event(), "id")
    producer = weakref.ref(one._producer)
    with pytest.raises(KafkaException) as kept:
        call(one)
    one.close()
    assert producer() is None, kept.traceback


def test_closing_after_a_refused_commit_frees_the_producer_without_the_collector(monkeypatch):
    monkeypatch.setattr(batch_producer, "Producer", RefusingProducer)
    one = batch_producer.BatchProducer({"socket.timeout.ms": 1000}, threading.Event(), "id")
    freed = threading.Event()
    weakref.finalize(one._producer, freed.set)
    gc.disable()
    try:
        with pytest.raises(KafkaException):
            one.commit([], None)
        one.close()
        assert freed.wait(SECONDS_MAX)
    finally:
        gc.enable()


@pytest.mark.parametrize(("waits", "raised"), [(0, KafkaException), (1, batch_producer.Stalled)])
def test_a_transaction_that_expires_in_a_stall_can_be_repeated(waits, raised, monkeypatch):
    def send_offsets(*_):
        raise KafkaException(KafkaError(KafkaError._FENCED))

    fake = SimpleNamespace(send_offsets_to_transaction=send_offsets)
    outcomes = iter([False] * waits + [True])
    monkeypatch.setattr(batch_producer, "Producer", lambda _: fake)
    monkeypatch.setattr(batch_producer, "wait", lambda *_: SimpleNamespace(done=next(outcomes)))
    producer = batch_producer.BatchProducer({"socket.timeout.ms": 1}, threading.Event(), "id")
    with pytest.raises(raised):
        producer.commit([], None)


def test_a_late_producer_refuses_an_answer_with_an_id_of_the_replaced_cluster(monkeypatch):
    fake = MagicMock(**{"flush.return_value": 0})
    monkeypatch.setattr(batch_producer, "Producer", lambda _: fake)
    app, connection, registry = App("a"), Connection("a", "localhost:1", {}), SchemaRegistry()
    app.listener("t")(lambda value: None)
    watch = connection.watch(registry)
    watch.uses_registry = True
    writer, batch = (
        Writer(app.listeners[0], Services(connection, None, registry), "id"),
        CommitBatch(),
    )
    writer.open()
    batch.answers.add([(None, "answers", b"\0\0\0\0\1", None, None, -1)])
    watch.replacements += 1
    with pytest.raises(SendError, match="schema id of the earlier cluster"):
        writer.write(batch, None, commit=False)
    fake.produce.assert_not_called()


def test_a_slow_flush_does_not_read_the_outputs_of_an_app_without_schemas(monkeypatch):
    fake, outputs = MagicMock(**{"flush.side_effect": [1, 1, 0]}), MagicMock()
    monkeypatch.setattr(batch_producer, "Producer", lambda _: fake)
    connection = Connection("a", "localhost:1", {})
    connection.watch(SchemaRegistry())
    batch_producer.BatchProducer(connection.producer(), threading.Event(), None)._flush(outputs)
    outputs.__iter__.assert_not_called()
