"""The warning about listeners that a web application has not started."""

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from ottla.app import App


def send_and_roll_back(app):
    """Send a record without a cluster."""
    with pytest.raises(KeyError), app.transaction():  # noqa: PT012
        app.send_sync("orders", 1)
        raise KeyError


def post_twice(app, is_async):
    async def on_loop():
        send_and_roll_back(app)

    api = FastAPI()
    api.post("/")(on_loop if is_async else lambda: send_and_roll_back(app))
    for _ in range(2):
        TestClient(api).post("/").raise_for_status()


def bill(_: bytes) -> None: ...


@pytest.mark.parametrize("is_async", [False, True])
def test_a_route_that_sends_warns_once_if_the_listeners_have_not_started(caplog, is_async):
    app = App("shop")
    app.listener("orders")(bill)
    post_twice(app, is_async)
    assert caplog.text.count("lifespan=app.lifespan") == 1


def test_an_app_without_listeners_and_a_script_get_no_warning(caplog):
    post_twice(App("shop"), is_async=True)
    app = App("shop")
    app.listener("orders")(bill)
    send_and_roll_back(app)
    assert "lifespan" not in caplog.text
