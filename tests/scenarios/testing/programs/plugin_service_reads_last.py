import contextlib
import os

import pytest
from confluent_kafka import Consumer, TopicPartition


def load_price():
    settings = {"bootstrap.servers": os.environ["BROKERS"], "group.id": "g"}
    with contextlib.closing(Consumer(settings)) as reader:
        _, end = reader.get_watermark_offsets(TopicPartition("prices", 0), timeout=30)
        if end > 0:
            reader.assign([TopicPartition("prices", 0, end - 1)])
            return reader.poll(15).value()


@pytest.mark.parametrize("price", [b"1", b"2"])
def test_it(ottla_cluster, price):
    assert load_price() is None
    ottla_cluster.send("prices", price)
    assert load_price() == price
