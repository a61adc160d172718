"""A call is isolated, has a time limit, and may be decorated."""

from __future__ import annotations

import asyncio
import functools
import sqlite3
import sys
import threading
from contextvars import ContextVar

import pytest

from ottla.app import Answer, App, Depends, call_threads, chain
from ottla.app.errors import CallTimeoutError, SendError
from ottla.app.staging import current_stage
from ottla.core.errors import ConfigError
from tests.support.app.app_calls import Calls, answers, called, message
from tests.support.waiting import async_wait_until

tenant = ContextVar("tenant", default="nobody")


@pytest.fixture(autouse=True)
def _without_databases(monkeypatch):
    """Other tests import Django, and no listener would then take the fast path."""
    monkeypatch.setattr(chain, "implicit_dependencies", lambda *_: [])


def app_of(handler, **options):
    app = App("a")
    app.listener("t", to="u", **options)(handler)
    return app


def swap(name: str):
    before = tenant.get()
    tenant.set(name)
    return before


async def swap_async(name: str):
    return swap(name)


@pytest.mark.parametrize("handler", [swap, swap_async])
@pytest.mark.parametrize("options", [{}, {"exactly_once": True}, {"timeout": 60}, {"when": {}}])
def test_each_call_starts_with_the_variables_of_the_app(handler, options):
    async def run():
        tenant.set("app")
        return await Calls(app_of(handler, **options)).work("a", "b", "c"), tenant.get()

    work, afterwards = asyncio.run(run())
    assert (answers(work), afterwards) == (["app"] * 3, "app")


async def fail_in_a_group():
    async def child():
        await asyncio.sleep(0)
        raise ValueError

    async with asyncio.TaskGroup() as group:
        group.create_task(child())


async def cancel_own_task():
    asyncio.current_task().cancel()
    await asyncio.sleep(0)


@pytest.mark.parametrize("fail", [fail_in_a_group, cancel_own_task])
def test_a_cancellation_inside_a_handler_is_a_failure_and_no_stop(fail):
    async def handle(value: str):
        await fail()

    assert isinstance(called(app_of(handle), "a").error, ExceptionGroup | asyncio.CancelledError)


@pytest.mark.parametrize("options", [{}, {"when": {}}])
def test_a_pending_cancellation_does_not_reach_the_next_record(options):
    async def handle(value: str):
        await asyncio.sleep(0)
        asyncio.current_task().cancel()
        return value

    assert answers(called(app_of(handle, **options), "a", "b")) == ["a", "b"]


def test_a_cancelled_worker_stops_although_the_handler_swallows_the_cancellation():
    async def run():
        async def handle(value: str):
            seen.append(value)
            began.set()
            await asyncio.gather(asyncio.Event().wait(), return_exceptions=True)

        seen, began = [], asyncio.Event()
        worker = asyncio.create_task(Calls(app_of(handle)).work("a", "b"))
        await began.wait()
        worker.cancel()
        await asyncio.wait([worker])
        assert (worker.cancelled(), seen) == (True, ["a"])

    asyncio.run(run())


def exit_in_a_group():
    raise BaseExceptionGroup("", [ValueError(), BaseExceptionGroup("", [SystemExit(3)])])


@pytest.mark.parametrize("leave", [lambda: sys.exit(3), exit_in_a_group])
@pytest.mark.parametrize("options", [{}, {"timeout": 60}])
def test_an_exit_halts_the_app(leave, options):
    calls = Calls(app_of(lambda value: leave(), **options))
    work = asyncio.run(calls.work("a", "b"))
    assert (calls.exits, work.error.code, work.withdraw()) == ([work.error], 3, 1)


@pytest.mark.parametrize("options", [{}, {"when": {}}])
def test_what_outlives_a_call_cannot_join_the_transaction_of_the_next(options):
    stages, send = [], ("late", b"v", None, None, -1)

    def handle(value: str):
        stages.append(current_stage.get())
        stages[0].add([send])

    work = called(app_of(handle, exactly_once=True, **options), "a", "b")
    assert (type(work.error), len(work.outputs)) == (SendError, 1)


@pytest.mark.parametrize("options", [{}, {"when": {}}])
@pytest.mark.parametrize("fails", ["handler", "answer"])
def test_a_failed_call_logs_the_sends_that_it_discards(options, fails, caplog):
    def bill(value: str):
        current_stage.get().add([("audit", b"secret", b"secret", None, -1)])
        if fails == "handler":
            raise LookupError
        return object()

    assert called(app_of(bill, exactly_once=True, **options), "a").error
    assert caplog.messages == [
        "the transaction of listener bill is aborted, and discards 1 record: 1 for topic audit"
    ]


def test_a_late_call_is_cancelled_and_its_clean_up_sees_the_error(monkeypatch):
    monkeypatch.setattr(chain, "_CLEAN_UP_SECONDS", 0.01)
    seen = []

    async def session():
        try:
            yield
        except Exception as error:
            seen.append(type(error))
            await asyncio.Event().wait()

    async def bill(value: str):
        await asyncio.Event().wait()

    error = called(app_of(bill, timeout=0.01, dependencies=[Depends(session)]), "a").error
    assert (str(error), seen) == ("listener bill has exceeded timeout=0.01", [CallTimeoutError])


def test_a_late_thread_blocks_only_its_key_and_cleans_up_when_it_returns(monkeypatch):
    began, release, log = threading.Event(), threading.Event(), []

    def session():
        try:
            yield
        except TimeoutError:
            log.append("rollback")
            raise

    def bill(value: str):
        if value == "slow":
            began.set()
            release.wait(60)
        log.append(value)

    async def expired(work):
        """Advance the loop's clock until the call has exceeded its timeout."""
        loop, task = asyncio.get_running_loop(), asyncio.ensure_future(work)
        await async_wait_until(began.is_set)
        while not task.done():
            monkeypatch.setattr(loop, "time", lambda before=loop.time: before() + 60)
            await asyncio.sleep(0.001)
        return task.result()

    async def run():
        calls = Calls(app_of(bill, timeout=60, dependencies=[Depends(session)]))
        assert "exceeded" in str((await expired(calls.work(message("slow", b"k")))).error)
        assert (await calls.work(message("other", b"l"))).error is None
        monkeypatch.setattr(call_threads, "ABANDONED_MAX", 1)
        same, any_other = await expired(
            asyncio.gather(calls.work(message("early", b"k")), calls.work(message("early", b"l")))
        )
        assert "for this key" in str(same.error)
        assert "their threads still run" in str(any_other.error)
        release.set()
        assert (await calls.work(message("next", b"k"))).error is None

    asyncio.run(run())
    assert log == ["other", "slow", "rollback", "next"]


def by_keyword(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, db="db", **kwargs))


def by_name(function):
    return functools.wraps(function)(lambda number: function(number=number, db="db"))


def in_front(function):
    return functools.wraps(function)(lambda *args: function("db", *args))


def with_own_loop(function):
    return functools.wraps(function)(lambda number: asyncio.run(function(number, "db")))


def on_a_thread(function):
    @functools.wraps(function)
    async def wrapper(value):
        return await asyncio.to_thread(function, value, "db")

    return wrapper


class AsAnObject:
    def __init__(self, function):
        functools.update_wrapper(self, function)

    async def __call__(self, *args):
        return self.__wrapped__(*args, "db")


def db_last(number: int, db: str):
    return f"{number + 1} {db}"


async def db_last_async(number: int, db: sqlite3.Connection):
    return f"{number + 1} {db}"


def db_first(db: sqlite3.Connection, number: int):
    return f"{number + 1} {db}"


@pytest.mark.parametrize(
    "handler",
    [
        by_keyword(db_last),
        by_keyword(db_last_async),
        by_name(db_first),
        in_front(db_first),
        with_own_loop(db_last_async),
        on_a_thread(db_last),
        AsAnObject(db_last),
    ],
)
def test_a_decorator_may_supply_arguments_and_change_the_kind_of_function(handler):
    assert answers(called(app_of(handler), "1")) == ["2 db"]


def test_a_decorator_that_hides_the_value_or_drops_dependencies_is_explained():
    def vague(db, number: int): ...
    def needy(number: int, db, more=Depends(dict)): ...  # noqa: B008

    with pytest.raises(ConfigError, match="name that parameter in the wrapper"):
        app_of(in_front(vague))
    with pytest.raises(ConfigError, match="does not accept more"):
        app_of(by_name(needy))


def test_a_subclass_of_str_is_json_text():
    class Safe(str):
        pass

    app = App("a")
    app.listener("t", to="u")(lambda value: {"html": Safe("<b>")})
    assert answers(called(app, "1")) == ['{"html":"<b>"}']


def test_an_answer_without_a_topic_is_reported_once(caplog):
    app = App("a")
    app.listener("t")(lambda value: Answer(value))
    assert answers(called(app, "1", "2")) == []
    assert caplog.text.count("name its topic with to=") == 1
