"""Programs that send in unusual processes: `python app_surroundings.py NAME`.

Each writes to the topic NAME of the cluster in OTTLA_BOOTSTRAP. `EXPECTED` has the values.
"""

import sys

if sys.argv[-1] in ("gevent_first", "gevent_forks"):
    __import__("gevent.monkey").monkey.patch_all()

import asyncio
import atexit
import multiprocessing
import os
import signal
import time

from ottla.app import App, SendError
from ottla.app.environment import check_can_listen
from ottla.core.errors import OttlaError

EXPECTED = {
    "forks": ["parent", "parent", "child", "child", "parent"],
    "child_of_listeners": ["parent", "child", "parent"],
    "children_in_transaction": ["parent"],
    "gevent_first": ["green"] * 21,
    "gevent_later": ["native"] + ["green"] * 21,
    "gevent_forks": ["parent"],
    "first_at_exit": ["exit"],
    "first_during_shutdown": ["other app"],
    "signals_loops_and_exit": ["loop", "loop", "blocking", "signal", "exit", "exit"],
}
NAME = sys.argv[-1]
app = App("surroundings")


def send(value):
    app.send_sync(NAME, value, key="one")


def commit(value):
    with app.transaction():
        send(value)


def refused(function, *arguments, text):
    try:
        function(*arguments)
    except OttlaError as error:
        if text not in str(error):
            raise
    else:
        raise AssertionError(f"{function} was not refused")


def fork(function):
    """The child ends as a worker of gunicorn does: its interpreter frees all objects."""
    if (child := os.fork()) == 0:
        signal.alarm(60)
        function()
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0


def forks():
    send("parent")
    commit("parent")
    fork(lambda: (send("child"), commit("child")))
    send("parent")


def child_of_listeners():
    app.listener(NAME)(lambda value: None)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(app.start())
    send("parent")

    def child():
        assert not app.healthy()
        send("child")
        asyncio.run(app.stop())

    fork(child)
    send("parent")
    assert loop.run_until_complete(app.stop())


def send_is_refused():
    refused(send, "child", text="another process")


def children_in_transaction():
    from concurrent.futures import ProcessPoolExecutor  # `first_at_exit` must run without it

    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        pool.submit(int).result()
        with app.transaction():
            assert isinstance(pool.submit(send, "child").exception(), SendError)
            for method in ("fork", "spawn"):
                process = multiprocessing.get_context(method).Process(target=send_is_refused)
                process.start()
                process.join()
                assert process.exitcode == 0
            send("parent")


def gevent_first():
    import gevent

    gevent.joinall([gevent.spawn(send, "green") for _ in range(20)], raise_error=True)
    commit("green")
    refused(check_can_listen, text="gevent")


def gevent_later():
    send("native")
    __import__("gevent.monkey").monkey.patch_all()
    gevent_first()


def gevent_forks():
    send("parent")
    fork(lambda: time.sleep(2))


def first_at_exit():
    atexit.register(commit, "exit")


class SendsWhenFreed:
    def __del__(self):
        refused(send, "late", text="shutting down")
        refused(commit, "late", text="shutting down")


def first_during_shutdown():
    App("other").send_sync(NAME, "other app")
    globals()["freed_last"] = SendsWhenFreed()


def signals_loops_and_exit():
    async def blocking():
        send("blocking")

    atexit.register(commit, "exit")
    atexit.register(send, "exit")  # runs after the app has closed its producer
    asyncio.run(app.send(NAME, "loop", key="one"))
    asyncio.run(app.send(NAME, "loop", key="one"))
    asyncio.run(blocking())
    signal.signal(signal.SIGUSR1, lambda *_: send("signal"))
    with app._lock, app._linked()[1]._lock:  # as if the signal interrupted a send
        signal.raise_signal(signal.SIGUSR1)


if __name__ == "__main__":
    globals()[NAME]()
