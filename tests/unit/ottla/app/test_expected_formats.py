"""A send without a format to a topic that the app's own listener reads in a format."""

from __future__ import annotations

import asyncio
import re
from typing import Annotated

import pytest

from ottla.app import App, JsonSchema, SendError
from ottla.app.expected_formats import ExpectedFormats
from ottla.app.relay.tables import NewEvent
from tests.support.app.registry_app import Order, checker


def test_each_kind_of_send_names_the_missing_format(monkeypatch):
    app = checker()
    monkeypatch.setattr(app, "_linked", lambda: pytest.fail("the app connects"))
    event = NewEvent(app, "orders", Order(1), None, None, None, None, None)
    for send in (
        lambda: app.send_sync("orders", Order(1)),
        lambda: asyncio.run(app.send("orders", {"id": 1})),
        event.build_row_blocking,
    ):
        with pytest.raises(SendError, match=r"check reads Avro.*pass format=Avro\(\)"):
            send()


def test_only_a_record_that_reaches_a_handler_with_a_format_is_refused():
    app = App("shop")

    @app.listener(re.compile("orders.*"), when={"type": "framed"}, ignore_unknown=True)
    def framed(order: Annotated[Order, JsonSchema()] | None) -> None:
        pass

    check, headers = ExpectedFormats().check_plain, {"type": "framed"}
    check(app.listeners, "orders.eu", Order(1), {"type": "other"})
    check(app.listeners, "invoices", Order(1), headers)
    check(app.listeners, "orders.eu", b"encoded by the caller", headers)
    check(app.listeners, "orders.eu", None, headers)
    with pytest.raises(SendError, match=r"format=JsonSchema\(\)"):
        check(app.listeners, "orders.eu", Order(1), headers)
