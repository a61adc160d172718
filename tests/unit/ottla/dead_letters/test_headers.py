"""Writing and reading the headers of dead letters."""

import pytest

from ottla.dead_letters import headers as names
from ottla.dead_letters.failure import read_failure


def written(error, own=(), topic="orders", **more):
    return names.dead_letter_headers(
        own, error, topic=topic, partition=258, offset=2**32, timestamp_ms=1, group="grüße", **more
    )


def test_the_headers_have_the_order_and_the_bytes_of_spring():
    assert written(ValueError("no"), [("own", None)]) == [
        ("own", None),
        ("kafka_dlt-exception-fqcn", b"ValueError"),
        ("kafka_dlt-exception-message", b"no"),
        ("kafka_dlt-exception-stacktrace", b"ValueError: no\n"),
        ("kafka_dlt-original-topic", b"orders"),
        ("kafka_dlt-original-partition", b"\0\0\1\2"),
        ("kafka_dlt-original-offset", b"\0\0\0\1\0\0\0\0"),
        ("kafka_dlt-original-timestamp", b"\0\0\0\0\0\0\0\1"),
        ("kafka_dlt-original-timestamp-type", b"CreateTime"),
        ("kafka_dlt-original-consumer-group", "grüße".encode()),
    ]


def test_a_second_failure_replaces_the_exception_and_appends_its_origin():
    error = ValueError("first")
    error.__cause__ = KeyError()
    first = written(error)
    assert dict(first)[names.EXCEPTION_CAUSE] == b"KeyError"
    second = written(OSError("second"), first, "orders.dlt")
    assert names.EXCEPTION_CAUSE not in dict(second)
    failure = read_failure(second)
    assert (failure.topic, failure.exception) == ("orders.dlt", "OSError")
    assert read_failure(failure.headers).topic == "orders"


def test_long_texts_and_endless_failures_stay_bounded_and_valid():
    headers = []
    for _ in range(100):
        headers = written(ValueError("start\udc80" + "€" * 10_000 + "end"), headers)
    assert sum(len(name) + len(value) for name, value in headers) < 13_000
    message = dict(headers)[names.EXCEPTION_MESSAGE].decode()
    assert (message[:5], message[-3:]) == ("start", "end")


@pytest.mark.parametrize("bytes_max", [0, 7, 8, 9, 50])
def test_the_bound_of_texts_can_be_lowered(bytes_max):
    headers = dict(written(ValueError("x" * 100), text_bytes_max=bytes_max))
    assert len(headers[names.EXCEPTION_MESSAGE]) <= bytes_max
    assert len(headers[names.EXCEPTION_STACKTRACE]) <= bytes_max


def test_an_exception_that_cannot_be_printed_still_has_a_letter():
    class Broken(Exception):
        def __str__(self):
            raise RuntimeError

    assert read_failure(written(Broken())).exception.endswith(".Broken")


def test_a_record_that_passed_retry_topics_belongs_to_its_first_topic():
    headers = [("own", b"1"), ("retry_topic-attempts", b"\0\0\0\3")]
    for topic in "orders", "orders-retry":
        added = written(ValueError(topic), topic=topic)[:-1]
        headers += [(name.replace("_dlt-", "_"), value) for name, value in added]
    failure = read_failure(headers)
    assert (failure.topic, failure.partition, failure.message) == ("orders", 258, "orders-retry")
    assert failure.headers == (("own", b"1"),)


@pytest.mark.parametrize("value", [None, b"", b"-1", b"\xff" * 4, b"\xff" * 8, b"9" * 5000])
@pytest.mark.parametrize("prefix", ["kafka_dlt-original-", "kafka_original-", "__dlq.errors."])
def test_a_damaged_number_is_absent(prefix, value):
    failure = read_failure([(prefix + name, value) for name in ("topic", "partition", "offset")])
    assert (failure.partition, failure.offset) == (None, None)


SHARE_HEADERS = [("__dlq.errors.topic", b"jobs"), ("__dlq.errors.offset", b"7")]


@pytest.mark.parametrize("prefix", ["kafka_dlt-", "kafka_"])
def test_copied_headers_do_not_describe_the_letter_of_a_share_group(prefix):
    copied = [(name.replace("kafka_dlt-", prefix), value) for name, value in written(ValueError())]
    copied += [("__dlq.errors." + name, b"1") for name in ("topic", "topic.id", "partition")]
    copied += [("__dlq.errors.copy", b"whole")]
    failure = read_failure(copied + SHARE_HEADERS)
    assert (failure.topic, failure.offset, failure.headers) == ("jobs", 7, tuple(copied))
    assert (failure.topic_id, failure.partition, failure.has_whole_record) == (None, None, False)


def test_copied_headers_of_a_share_group_do_not_describe_the_letter_of_a_listener():
    failure = read_failure(SHARE_HEADERS + written(ValueError()))
    assert (failure.topic, failure.is_share_group) == ("orders", False)
