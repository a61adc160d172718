"""Dependencies, middleware and routers."""

# ruff: noqa: B008
import itertools
import threading
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from typing import Annotated

import fastapi
import pytest

from ottla.app import App, Depends, Record, Reject, Router, chain
from ottla.core.errors import ConfigError
from tests.support.app.app_calls import answers, called, message

tenant = ContextVar("tenant", default="nobody")


def logging_to(log, name, is_async=False):
    def plain():
        log.append(f"open {name}")
        try:
            yield name
        except ValueError:
            log.append(f"roll back {name}")
        else:
            log.append(f"commit {name}")

    async def on_loop():
        with contextmanager(plain)() as value:
            yield value

    return on_loop if is_async else plain


@pytest.mark.parametrize("depends", [Depends, fastapi.Depends])
@pytest.mark.parametrize("is_async", [False, True])
def test_nested_generators_run_once_for_a_call_and_cannot_swallow_its_error(depends, is_async):
    app, log = App("a"), []
    db = logging_to(log, "db", is_async)

    def repository(record: Record, db: Annotated[str, depends(db)]):
        yield f"{db}/{record.headers['tenant'].decode()}"
        log.append("close repository")

    @app.listener("t", to="u")
    def handle(db: Annotated[str, depends(db)], text: str, repository=depends(repository)):
        return f"{int(text)} {db} {repository}"

    work = called(app, message("1", tenant="x"), message("bad", tenant="y"))
    assert (work.outputs.values, type(work.error)) == ([b"1 db db/x"], ValueError)
    assert log == ["open db", "close repository", "commit db", "open db", "roll back db"]


def test_a_commit_that_fails_discards_the_answer():
    def db():
        yield
        raise Reject("conflict")

    app = App("a", dependencies=[Depends(db)])
    app.listener("t", to="u")(lambda value: value)
    work = called(app, "a")
    assert (type(work.error), len(work.outputs)) == (Reject, 0)


@pytest.mark.parametrize("options", [{}, {"timeout": 60}])
def test_plain_dependencies_share_thread_and_variables_with_the_handler(options, monkeypatch):
    app, threads = App("a"), []

    def note_thread():
        threads.append(threading.current_thread())
        yield
        threads.append(threading.current_thread())

    def as_tenant():
        token = tenant.set("acme")
        yield from note_thread()
        tenant.reset(token)

    @app.listener("t", to="u", dependencies=[Depends(as_tenant)], **options)
    def handle(value):
        threads.append(threading.current_thread())
        return tenant.get()

    monkeypatch.setattr(chain, "implicit_dependencies", lambda *_: [note_thread])
    assert answers(called(app, "a")) == ["acme"]
    assert threads == threads[:1] * 5
    assert threading.current_thread() not in threads


def test_an_async_handler_sees_the_variables_of_a_plain_dependency():
    app = App("a", dependencies=[Depends(lambda: tenant.set("acme"))])

    @app.listener("t", to="u")
    async def handle(value):
        return tenant.get()

    assert answers(called(app, "a")) == ["acme"]


def test_classes_overrides_and_uncached_dependencies():
    app, count = App("a"), itertools.count(1)

    def number():
        raise AssertionError

    async def fake():
        return next(count)

    class Service:
        def __init__(self, first=Depends(number), second=Depends(number, use_cache=False)):
            self.text = f"{first} {second}"

    @app.listener("t", to="u")
    def handle(value, service: Annotated[Service, Depends()], cached=Depends(number)):
        return f"{service.text} {cached}"

    app.dependency_overrides = {number: fake}
    assert answers(called(app, "a")) == ["1 2 1"]


def test_middleware_and_dependencies_of_routers_nest_inside_those_of_the_app():
    log = []
    app = App("a", dependencies=[Depends(logging_to(log, "app"))])
    router = Router(dependencies=[Depends(logging_to(log, "router"))])
    app.include_router(router, dependencies=[Depends(logging_to(log, "included"))])
    router.listener("t", to="u")(lambda value: f"{value.decode()} {tenant.get()}")

    @router.middleware
    async def inner(record, call_next):
        await call_next(replace(record, value=record.value + b"-inner"))

    @app.middleware
    async def outer(record: Record, call_next):
        tenant.set("acme")
        return await call_next(replace(record, value=record.value + b"-outer")) + "!"

    assert answers(called(app, "v")) == ["v-outer-inner acme!"]
    assert log[:4] == ["open app", "open included", "open router", "commit router"]
    assert app.listeners[0].group == "a"


def test_a_batch_is_one_call():
    app = App("a")

    def size(records: list[Record]):
        return len(records)

    @app.listener("t", to="u", batch=5)
    def handle(numbers: list[int], size=Depends(size)):
        return [one * size for one in numbers]

    assert answers(called(app, "1", "2")) == ["2", "4"]


def of_a_request(agent=fastapi.Header()): ...
def of_one_record(record: Record): ...


@pytest.mark.parametrize(
    ("dependency", "text"),
    [
        (lambda request: None, "parameter 'request', which a listener cannot fill"),
        (of_a_request, "parameter 'agent'"),
        (of_one_record, r"annotate 'record' as list\[Record\]"),
        (iter([]), r"write Depends\(get\), not"),
    ],
)
def test_a_dependency_that_cannot_work_is_refused_when_it_is_declared(dependency, text):
    def handle(values: list[str], extra=Depends(dependency)): ...

    with pytest.raises(ConfigError, match=f"listener handle: .*{text}"):
        App("a").listener("t", batch=2)(handle)


@pytest.mark.parametrize("guess", ["http", lambda record, call_next: None])
def test_a_wrong_middleware_is_refused(guess):
    with pytest.raises(ConfigError, match="async def around"):
        App("a").middleware(guess)


def test_a_middleware_that_forgets_to_await_fails_the_attempt():
    app = App("a")
    app.listener("t")(lambda value: None)

    @app.middleware
    async def forgetful(record, call_next):
        call_next(record)

    assert "forgetful must await call_next" in str(called(app, "1").error)


def test_answers_keep_their_keys_if_a_middleware_sorts_and_filters_the_batch():
    app = App("a")

    @app.middleware
    async def arrange(records, call_next):
        records.sort(key=lambda one: one.value)
        return await call_next(records[:-1])

    @app.listener("t", to="u", batch=3)
    async def echo(values: list[str]):
        return values

    work = called(app, *(message(text, text.encode(), at) for at, text in enumerate("cba")))
    assert work.outputs.keys == work.outputs.values == [b"b", b"a"]


def test_a_dependency_that_reads_a_request_is_refused_despite_its_default():
    def get_tenant(name: Annotated[str, fastapi.Header()] = "public"):
        return name

    with pytest.raises(ConfigError, match="'name', which a listener cannot fill"):
        App("a").listener("t", dependencies=[Depends(get_tenant)])(lambda value: None)
