"""Writes an invoice for each order that costs something."""

import json
import os

from confluent_kafka import Consumer, KafkaException, Producer

SETTINGS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = Producer(SETTINGS)


def run(stop):
    consumer = Consumer({**SETTINGS, "group.id": "billing", "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    try:
        while not stop.is_set():
            if (message := consumer.poll(0.1)) is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            bill(message.key(), json.loads(message.value()))
            consumer.commit(message, asynchronous=False)
    finally:
        consumer.close()


def bill(customer, order):
    if order["cents"] > 0:
        invoice = {"order": order["id"], "cents": order["cents"]}
        producer.produce("invoices", json.dumps(invoice), key=customer)
        producer.flush()
