"""Listeners and a template for Kafka applications, on any Kafka cluster::

    app = App("billing")

    @app.listener("orders", to="invoices", workers=8, retry=[1, 10, 60])
    async def bill(order: Order) -> Invoice:
        return Invoice(order=order.id)

    await app.send("orders", Order(id=1), key="alice")

This package needs the extra ``app``.
"""

try:
    from ottla.app.application import App
except ModuleNotFoundError as error:
    if error.name not in ("confluent_kafka", "msgspec", "prometheus_client"):
        raise
    from ottla.core.system.installation import install_command

    raise ModuleNotFoundError(
        f"ottla.app needs {error.name}; install it with: {install_command('app')}", name=error.name
    ) from None

from ottla.app.codecs import Avro, JsonSchema, Protobuf
from ottla.app.dependencies import CallNext, Depends
from ottla.app.errors import Reject, SendError
from ottla.app.records import Answer, Record, Sent
from ottla.app.router import Router
from ottla.app.transactions import CommitUnknown

__all__ = [
    "Answer",
    "App",
    "Avro",
    "CallNext",
    "CommitUnknown",
    "Depends",
    "JsonSchema",
    "Protobuf",
    "Record",
    "Reject",
    "Router",
    "SendError",
    "Sent",
]
