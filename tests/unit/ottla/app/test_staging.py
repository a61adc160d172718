"""Which transaction a send joins. No test here connects to a cluster."""

import asyncio
import contextlib
import contextvars
import copy
import enum
import functools
import gc
import inspect
import signal
import threading
import uuid
import weakref
from concurrent.futures import Future, ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import pytest
from confluent_kafka import KafkaError, KafkaException

from ottla.app import App, SendError, propagation, staging, transactions
from ottla.app.batch_producer import Abandoned
from ottla.app.outputs import ANY_PARTITION, Outputs, TimedHeaders
from ottla.app.records import Sent, key_bytes
from ottla.app.sender import Sender
from ottla.app.transactions import CommitUnknown
from ottla.core.errors import OttlaError


class Wire:
    """Replaces the producers, and keeps the values that they would write."""

    def __init__(self):
        self.plain, self.commits, self.faults = [], [], []

    def send(self, topic, value, *_, on_done=lambda _: None, is_checked=False):
        self.plain.append(value.decode())
        future = Future()
        future.set_result(Sent(topic, 0, 0))
        on_done(future)
        return future

    def write(self, outputs):
        self._step("write")
        self._written = [output[2].decode() for output in outputs]

    def commit_records(self):
        self._step("commit")
        self.commits.append(self._written)

    def _step(self, name):
        if self.faults and self.faults[0][0] == name:
            raise self.faults.pop(0)[1]

    serve_callbacks = init_transactions = begin = close = lambda *_: None


@pytest.fixture
def wire(monkeypatch):
    wire = Wire()
    monkeypatch.setattr(Sender, "send", wire.send)
    monkeypatch.setattr(transactions, "BatchProducer", lambda *_: wire)
    return wire


@pytest.fixture
def app(wire):
    return App("shop", bootstrap="127.0.0.1:1")


def in_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    thread.join()


def test_int_and_uuid_keys_are_their_text():
    identity = uuid.uuid4()
    assert key_bytes(identity) == str(identity).encode()
    assert [key_bytes(0), key_bytes(enum.IntEnum("Kind", "A").A)] == [b"0", b"1"]
    for wrong in (True, 1.5):
        with pytest.raises(TypeError, match="int or UUID"):
            key_bytes(wrong)


@pytest.mark.parametrize("wrong", [0, -1, 1.7e12, True, 2**63])
def test_a_wrong_timestamp_is_refused(app, wrong):
    with pytest.raises(SendError, match="milliseconds"):
        app.send_sync("t", "x", timestamp_ms=wrong)


def test_an_output_with_a_timestamp_never_takes_the_fast_path():
    for headers in ([[], TimedHeaders([], 5)], [TimedHeaders([], 5)]):
        outputs = Outputs()
        outputs.add(([], "t", b"", None, one, ANY_PARTITION) for one in headers)
        assert outputs.plain_topic() is None


def test_sends_from_threads_and_pools_join_and_the_pools_stay_free(app, wire):
    def send(value):
        app.send_sync("t", value)

    async def on_loop():
        await asyncio.get_running_loop().run_in_executor(None, send, "executor")

    with ThreadPoolExecutor(1) as early, ThreadPoolExecutor(1) as lazy, ThreadPool(1) as pool:
        early.submit(send, "before").result()
        with app.transaction():
            early.submit(send, "early").result()
            list(lazy.map(send, ["lazy"]))
            gate = threading.Event()
            early.submit(gate.wait).add_done_callback(lambda _: send("done"))
            gate.set()
            early.submit(int).result()
            in_thread(lambda: in_thread(lambda: send("thread")))
            asyncio.run(on_loop())
            pool.map(send, ["map"])
            list(pool.imap(func=send, iterable=["imap"]))
            pool.apply_async(str, ("callback",), callback=send).get()
            inner = ThreadPool(1)
            inner.apply(send, ("apply",))
            contextvars.Context().run(lambda: lazy.submit(send, "route").result())
        lazy.submit(send, "after").result()
        with inner:
            inner.apply(send, ("after",))
    assert wire.commits == [
        ["early", "lazy", "done", "thread", "executor", "map", "imap", "callback", "apply"]
    ]
    assert wire.plain == ["before", "route", "after", "after"]


def test_a_thread_that_outlives_its_transaction_is_refused(app, wire):
    gate, errors = threading.Event(), []

    def late():
        gate.wait()
        with pytest.raises(SendError) as caught:
            app.send_sync("t", "late")
        errors.append(caught)
        with app.transaction():
            app.send_sync("t", "own")

    with app.transaction():
        (thread := threading.Thread(target=late)).start()
    gate.set()
    thread.join()
    assert errors[0].match("too late")
    assert (wire.plain, wire.commits) == ([], [["own"]])


def test_a_job_for_another_process_loses_its_stage():
    job = propagation._TransactionBoundFunction(staging.Stage.end, staging.Stage(None, []))
    assert copy.copy(job)._stage is staging.OTHER_PROCESS


def test_an_inner_block_joins_the_outer_one_unless_it_fails(app, wire):
    other = App("other", bootstrap="127.0.0.1:1")
    with app.transaction():
        with app.transaction():
            app.send_sync("t", "kept")
        with contextlib.suppress(KeyError), app.transaction():
            app.send_sync("t", "dropped")
            raise KeyError
        other.send_sync("t", "of another app")
        with other.transaction():
            app.send_sync("t", "also kept")
        assert wire.commits == []
    assert (wire.commits, wire.plain) == ([["kept", "also kept"]], ["of another app"])


def test_a_transaction_is_bounded(app, wire, monkeypatch):
    monkeypatch.setattr(staging, "BLOCK_RECORDS_MAX", 2)
    monkeypatch.setattr(staging, "BLOCK_BYTES_MAX", 5)
    for values in ("abc", ["123", "456"]):
        with pytest.raises(SendError, match="at most"), app.transaction():
            [app.send_sync("t", value) for value in values]
    assert wire.commits == []


def test_a_block_that_ends_in_another_context_says_so(app):
    block = app.transaction()
    contextvars.Context().run(block.__enter__)
    with pytest.raises(OttlaError, match="async def"):
        block.__exit__(None, None, None)


@pytest.mark.parametrize(
    ("fault", "kind"),
    [
        (("write", Abandoned("")), SendError),
        (("commit", KafkaException(KafkaError(-1, "no", txn_requires_abort=True))), SendError),
        (("commit", KafkaException(KafkaError(-1, "no", fatal=True))), CommitUnknown),
        (("commit", Abandoned("")), CommitUnknown),
    ],
)
def test_a_failed_commit_is_repeated_only_if_it_is_known_to_have_failed(app, wire, fault, kind):
    def commit(value):
        with app.transaction():
            app.send_sync("t", value)

    wire.faults = [fault]
    with pytest.raises(SendError) as caught:
        commit("new producer")
    assert caught.type is kind
    commit("first")
    wire.faults = [fault]
    if kind is CommitUnknown:
        with pytest.raises(CommitUnknown):
            commit("idle producer")
    else:
        commit("idle producer")
    assert wire.commits == [["first"]] + [["idle producer"]] * (kind is SendError)


def test_a_send_in_an_empty_context_stays_outside_of_the_transaction(app, wire):
    with app.transaction():
        contextvars.Context().run(app.send_sync, "t", "outside")
        app.send_sync("t", "inside")
    assert (wire.plain, wire.commits) == (["outside"], [["inside"]])


def test_a_send_without_asyncio_is_refused_before_it_is_queued(app, wire):
    with pytest.raises(OttlaError, match="trio"):
        app.send("t", "x").send(None)
    assert wire.plain == []


def test_a_send_ends_even_if_the_producer_never_reports(app, monkeypatch):
    monkeypatch.setattr(Sender, "send", lambda *_, **__: Future())
    app._linked()[1].wait_seconds_max = 0.01
    with pytest.raises(SendError, match="no result"):
        app.send_sync("t", "x")
    with pytest.raises(SendError, match="no result"):
        asyncio.run(app.send("t", "x"))


def raise_signal(handler):
    previous = signal.signal(signal.SIGTERM, handler)
    try:
        signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGTERM, previous)


def in_signal_handler(function):
    raise_signal(lambda *_: function())


def in_handler_that_resets_itself(function):
    def handler(reason, number, frame):
        signal.signal(number, signal.SIG_DFL)
        function()

    raise_signal(functools.partial(handler, "shutdown"))


def in_handler_that_deletes_its_arguments(function):
    class Service:
        def on_signal(self, number, frame):
            del number, frame
            function()

    raise_signal(Service().on_signal)


def in_destructor(function):
    class Resource:
        def __del__(self):
            function()

    Resource()


def in_weakref_finalizer(function):
    weakref.finalize(Wire(), function)


def in_collected_destructor(function):
    """As in Delgan/loguru#712, the collector runs the `__del__` of an unrelated cycle."""

    class Resource:
        def __del__(self):
            function()

    cycle = [Resource()]
    cycle.append(cycle)
    del cycle
    gc.collect()


def in_collected_generator(function):
    def generator():
        try:
            yield
        finally:
            function()

    cycle = [generator()]
    next(cycle[0])
    cycle.append(cycle)
    del cycle
    gc.collect()


def in_callback_of_weak_reference(function):
    target = set()
    reference = weakref.ref(target, lambda _: function())
    del target
    assert reference() is None


def in_callable_object_that_assigns_its_parameters(function):
    class Handler:
        def __call__(self, number, frame):
            number, frame = signal.Signals(number).name, None  # noqa: F841
            function()

    raise_signal(Handler())


interruptions = pytest.mark.parametrize(
    "interrupt",
    [
        in_signal_handler,
        in_handler_that_resets_itself,
        in_handler_that_deletes_its_arguments,
        in_destructor,
        in_weakref_finalizer,
        in_collected_destructor,
        in_collected_generator,
        in_callback_of_weak_reference,
        in_callable_object_that_assigns_its_parameters,
    ],
)


@interruptions
@pytest.mark.parametrize("way", ["directly", "thread", "new loop"])
def test_an_interruption_sends_outside_the_transaction(app, wire, interrupt, way):
    ways = {
        "directly": lambda: app.send_sync("t", "outside"),
        "thread": lambda: in_thread(ways["directly"]),
        "new loop": lambda: asyncio.run(app.send("t", "outside")),
    }
    with app.transaction():
        app.send_sync("t", "before")
        interrupt(ways[way])
        app.send_sync("t", "after")
    assert (wire.plain, wire.commits) == (["outside"], [["before", "after"]])


@interruptions
def test_an_interruption_has_transactions_of_its_own(app, wire, interrupt):
    def commit():
        with app.transaction():
            app.send_sync("t", "own")
            in_destructor(lambda: app.send_sync("t", "outside"))
            with app.transaction():
                in_thread(lambda: app.send_sync("t", "nested"))

    with contextlib.suppress(LookupError), app.transaction():
        app.send_sync("t", "aborted")
        interrupt(commit)
        raise LookupError
    assert (wire.plain, wire.commits) == (["outside"], [["own", "nested"]])


@interruptions
@pytest.mark.parametrize("library", ["asyncio", "uvloop"])
def test_the_tasks_of_an_interruption_send_outside_the_transaction(app, wire, interrupt, library):
    """As in python/cpython#140947, the loop copies the context of whichever task happens to run."""

    async def main():
        loop, started = asyncio.get_running_loop(), []

        def start():
            started.append(loop.create_task(app.send("t", "task")))
            future = asyncio.run_coroutine_threadsafe(app.send("t", "threadsafe"), loop)
            started.append(asyncio.wrap_future(future))

        async with app.transaction():
            interrupt(start)
            await asyncio.gather(*started, app.send("t", "inside"))

    with asyncio.Runner(loop_factory=pytest.importorskip(library).new_event_loop) as runner:
        runner.run(main())
    assert (sorted(wire.plain), wire.commits) == (["task", "threadsafe"], [["inside"]])


@interruptions
def test_an_interruption_stays_outside_the_call_of_a_listener(app, wire, interrupt):
    app.listener("orders", exactly_once=True)(lambda value: None)
    propagation.install()
    stage = staging.Stage(app.listeners[0], [])

    def call():
        staging.current_stage.set(stage)
        interrupt(lambda: app.send_sync("t", "outside"))
        app.send_sync("t", "inside")

    contextvars.copy_context().run(call)
    assert (wire.plain, [output[2] for output in stage.end()]) == (["outside"], [b"inside"])


def test_ordinary_calls_that_resemble_an_interruption_join_the_transaction(app, wire):
    def shut_down(number=None, frame=None):
        app.send_sync("t", "inside")

    previous = signal.signal(signal.SIGTERM, shut_down)
    try:
        with app.transaction():
            shut_down(signal.SIGTERM, None)
            shut_down("a label", inspect.currentframe())
            weakref.finalize(wire, shut_down)()
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert (wire.plain, wire.commits) == ([], [["inside"] * 3])


def started_generator(cleanup):
    def generator():
        try:
            yield
        finally:
            cleanup()

    next(started := generator())
    return started


@pytest.mark.parametrize("ends", [list.clear, lambda generators: generators[0].close()])
@pytest.mark.parametrize("way", ["directly", "thread", "new loop", "block", "while handling"])
def test_a_generator_that_closes_early_cannot_send_and_fails_the_transaction(app, wire, ends, way):
    refusals = []

    def send():
        with pytest.raises(SendError, match="generator") as refusal:
            app.send_sync("t", "cleanup")
        refusals.append(refusal)

    async def send_in_task():
        send()

    def send_in_block():
        with pytest.raises(SendError, match="generator") as refusal, app.transaction():
            app.send_sync("t", "cleanup")
        refusals.append(refusal)

    def send_while_handling():
        try:
            raise LookupError
        except LookupError:
            send()

    ways = {
        "directly": send,
        "thread": lambda: in_thread(send),
        "new loop": lambda: asyncio.run(send_in_task()),
        "block": send_in_block,
        "while handling": send_while_handling,
    }
    generators = [started_generator(ways[way])]
    with pytest.raises(SendError, match="not committed.*generator"), app.transaction():  # noqa: PT012
        app.send_sync("t", "inside")
        ends(generators)
    assert (len(refusals), wire.plain, wire.commits) == (1, [], [])


def test_an_async_generator_that_closes_early_fails_the_call_of_a_listener(app, wire):
    app.listener("orders", exactly_once=True)(lambda value: None)
    stage = staging.Stage(app.listeners[0], [])

    async def generator():
        try:
            yield
        finally:
            await app.send("t", "cleanup")

    async def call():
        staging.current_stage.set(stage)
        await anext(started := generator())
        with pytest.raises(SendError, match="generator"):
            await started.aclose()

    asyncio.run(call())
    with pytest.raises(SendError, match="not committed"):
        stage.finish()


def test_a_generator_that_runs_to_its_end_joins_the_transaction(app, wire):
    with app.transaction():
        list(started_generator(lambda: app.send_sync("t", "inside")))
    assert (wire.plain, wire.commits) == ([], [["inside"]])


def test_a_closing_generator_can_send_outside_the_transaction(app, wire):
    def commit():
        with app.transaction():
            app.send_sync("t", "own")

    started_generator(commit).close()
    with app.transaction():
        started_generator(lambda: contextvars.Context().run(app.send_sync, "t", "outside")).close()
        app.send_sync("t", "inside")
    assert (wire.plain, wire.commits) == (["outside"], [["own"], ["inside"]])


def test_a_collection_on_another_thread_takes_no_send_out_of_the_transaction(app, wire):
    collecting, sent = threading.Event(), threading.Event()
    thread = threading.Thread(
        target=in_collected_generator, args=[lambda: (collecting.set(), sent.wait(30))]
    )
    with app.transaction():
        gc.collect()
        thread.start()
        assert collecting.wait(30)
        app.send_sync("t", "inside")
        sent.set()
        thread.join()
    assert (wire.plain, wire.commits) == ([], [["inside"]])


@pytest.mark.parametrize("fails", ["block", "write"])
def test_an_abort_logs_its_topics_and_no_key_or_value(app, wire, caplog, fails):
    wire.faults.append(("write", Abandoned()))
    with contextlib.suppress(LookupError, SendError), app.transaction():
        for topic in "aba":
            app.send_sync(topic, "secret", key="secret")
        if fails == "block":
            raise LookupError
    assert [entry.message for entry in caplog.records if entry.name == "ottla.app"] == [
        "a transaction is aborted, and discards 3 records: 2 for topic a, 1 for topic b"
    ]


@pytest.mark.parametrize("defers", [None, "call_soon", "call_later", "call_at"])
def test_the_record_of_any_signal_handler_survives_the_transaction(app, wire, defers):
    def assign_and_send(number, frame):
        number = frame = None  # noqa: F841
        app.send_sync("t", "outside")

    def defer_send(number, frame):
        when = [] if defers == "call_soon" else [0]
        getattr(asyncio.get_running_loop(), defers)(*when, app.send_sync, "t", "outside")

    async def abort():
        with contextlib.suppress(LookupError), app.transaction():
            signal.raise_signal(signal.SIGTERM)
            for _ in range(2):
                await asyncio.sleep(0)
            raise LookupError

    previous = signal.signal(signal.SIGTERM, defer_send if defers else assign_and_send)
    try:
        asyncio.run(abort())
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert wire.plain == ["outside"]


def test_a_send_does_not_change_the_locals_of_its_caller(app, wire):
    def send_arguments(first, second):
        for name in locals():
            app.send_sync("t", name)

    with app.transaction(), app.transaction():
        send_arguments(1, 2)
    assert sorted(*wire.commits) == ["app", "first", "second"]


def test_a_signal_can_interrupt_the_frame_that_opened_the_transaction(app, wire):
    previous = signal.signal(signal.SIGTERM, lambda number, frame: app.send_sync("t", "outside"))
    try:
        with app.transaction(), app.transaction():
            signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert (wire.plain, wire.commits) == (["outside"], [])
