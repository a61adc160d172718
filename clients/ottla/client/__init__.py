"""A small synchronous Kafka client over blocking sockets.

Its classes are `Producer`, `TransactionalProducer`, `Consumer`, `ShareConsumer` and `Admin`.

It needs neither threads nor an event loop, and talks to any Kafka-compatible cluster::

    from ottla.client import Consumer, Producer

    with Producer("127.0.0.1:9092") as producer:
        producer.send("greetings", b"hello", key=b"world")

    with Consumer("127.0.0.1:9092") as consumer:
        consumer.assign_topic("greetings", "earliest")
        for record in consumer.records(idle_seconds=1.0):
            print(record.value)

Failures are exceptions whose message is a sentence. `ClientError` and its subclasses report network
errors and missed deadlines, `ProtocolError` reports an error that the cluster returned. Retriable
errors are retried until the given deadline, and `ClientOptions.on_retry` is called at every retry.
"""

from __future__ import annotations

# A command needs only one of these classes, and only some of them need compression.
lazy from ottla.client.admin import Admin
lazy from ottla.client.consumer import Consumer
lazy from ottla.client.errors import (
    AuthenticationError,
    ClientError,
    ConnectionLostError,
    DeadlineError,
    DeliveryError,
    FatalTransactionError,
    NoClusterError,
    ProducerFencedError,
    TransactionAbortableError,
    UnsupportedApiError,
)
lazy from ottla.client.options import ClientOptions
lazy from ottla.client.producer import Producer
lazy from ottla.client.security import Security
lazy from ottla.client.share_consumer import ShareConsumer
lazy from ottla.client.transactional_producer import TransactionalProducer

__all__ = [
    "Admin",
    "AuthenticationError",
    "ClientError",
    "ClientOptions",
    "ConnectionLostError",
    "Consumer",
    "DeadlineError",
    "DeliveryError",
    "FatalTransactionError",
    "NoClusterError",
    "Producer",
    "ProducerFencedError",
    "Security",
    "ShareConsumer",
    "TransactionAbortableError",
    "TransactionalProducer",
    "UnsupportedApiError",
]
