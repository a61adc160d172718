"""Outputs keep their order and their fields, from the columns to the producer."""

from __future__ import annotations

import threading

import pytest
from confluent_kafka import KafkaError, KafkaException, Message

from ottla.app import batch_producer
from ottla.app.outputs import ANY_PARTITION, Outputs

RECORDS = [Message(offset=offset) for offset in range(4)]


def row(number, topic="t", headers=None, partition=ANY_PARTITION):
    return RECORDS[number], topic, b"value %d" % number, b"key %d" % number, headers, partition


def outputs_of(*rows):
    outputs = Outputs()
    outputs.add(rows)
    return outputs


class Producer:
    """Raises `errors[n]` in its call number n."""

    def __init__(self, errors):
        self.errors, self.calls, self.queued = errors, 0, []

    def produce(self, topic, value, key, partition=ANY_PARTITION, headers=None):
        self.calls += 1
        if self.calls in self.errors:
            raise self.errors[self.calls]
        self.queued.append((topic, value, key, headers, partition))

    def flush(self, seconds):
        return 0


def written(monkeypatch, rows, errors=()):
    producer = Producer(dict(errors))
    monkeypatch.setattr(batch_producer, "Producer", lambda settings: producer)
    batch_producer.BatchProducer({}, threading.Event(), None).write(outputs_of(*rows))
    return producer.queued


def test_taking_the_earlier_outputs_leaves_all_those_of_the_last_record():
    rows = [row(0), row(1, "u", [("a", b"b")], 3), row(2), row(2, "u")]
    outputs = outputs_of(*rows)
    batch = outputs_of(row(3))
    batch.extend(outputs.take_before(RECORDS[2]))
    assert (list(batch), list(outputs)) == ([row(3), *rows[:2]], rows[2:])


def test_discarding_a_row_keeps_the_identity_of_the_others():
    outputs = outputs_of(row(0), row(1, "u"), row(2))
    first, second, third = outputs
    outputs.discard({id(second)})
    assert [*map(id, outputs)] == [id(first), id(third)]
    assert (len(outputs), outputs.plain_topic()) == (2, "t")


@pytest.mark.parametrize("special", [{"topic": "u"}, {"headers": [("a", b"b")]}, {"partition": 0}])
@pytest.mark.parametrize("numbers", [{0}, {2}, {0, 1, 2}])
def test_topic_headers_and_partition_reach_the_producer(monkeypatch, special, numbers):
    rows = [row(number, **special if number in numbers else {}) for number in range(3)]
    assert written(monkeypatch, rows) == [one[1:] for one in rows]


@pytest.mark.parametrize("call", [1, 2, 4])
def test_a_full_queue_neither_drops_nor_repeats_an_answer(monkeypatch, call):
    rows = [row(number) for number in range(4)]
    assert written(monkeypatch, rows, {call: BufferError()}) == [one[1:] for one in rows]


def test_an_answer_that_the_producer_refuses_fails_the_write(monkeypatch):
    too_large = KafkaException(KafkaError(KafkaError.MSG_SIZE_TOO_LARGE))
    with pytest.raises(batch_producer.Undelivered) as caught:
        written(monkeypatch, [row(0), row(1)], {2: too_large, 3: too_large})
    assert caught.value.codes == {KafkaError.MSG_SIZE_TOO_LARGE}
    assert list(caught.value.outputs) == [row(0), row(1)]
