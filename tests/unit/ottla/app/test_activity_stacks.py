"""The report of a time-out shows where a handler waits in its thread."""

import asyncio
import threading
from contextlib import closing

from ottla.app import App
from ottla.app.testing.activity import AppActivity


def test_the_line_of_a_waiting_handler_is_found_even_if_its_name_is_not_ascii():
    app, began, release = App("127.0.0.1:1"), threading.Event(), threading.Event()

    @app.listener("orders", group="billing")
    def prüfe(_: str) -> None:
        began.set() or release.wait()

    function = app.listeners[0].handlers[0].function
    thread = threading.Thread(target=function, args=[""])
    thread.start()
    began.wait()
    with closing(asyncio.new_event_loop()) as loop:
        lines = AppActivity().lines(app.listeners, loop)
    release.set()
    thread.join()
    assert f"  still running at {__file__}:{function.__code__.co_firstlineno + 2}" in lines
