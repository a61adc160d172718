"""Wraps each call of a handler in layers. From the outside to the inside, they are:

1. the time limit,
2. the automatic repair of database connections,
3. the middleware of the app, then of the routers,
4. the dependencies of the app, the routers, the listener and the handler's parameters.

If all of them are plain functions and there is no time limit, the call runs on a worker's thread,
and no coroutine here suspends. Otherwise it runs on the loop, and borrows a thread if it needs one.

A *handler* is the user's function for a record, and its *answer* is its return value. Middleware
and dependencies (`Depends`) work as in FastAPI. A *plain* function is one without `async`.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any, Final

from ottla.app.call_threads import CallThread, CallThreads
from ottla.app.database_connections import implicit_dependencies
from ottla.app.dependencies import Dependency, Function, Needs, dependency_needs, overridden
from ottla.app.errors import CallTimeoutError
from ottla.app.listener import Listener
from ottla.app.records import Answer, Record
from ottla.app.signatures import name_of

_CLEAN_UP_SECONDS: Final = 5.0
"""A call that still runs this long after its cancellation is cancelled again."""


class Chain:
    """The layers around the calls of one handler.

    `threads` is None if the calls run on the threads of the workers.
    """

    def __init__(self, listener: Listener, threads: CallThreads | None) -> None:
        self.listener = listener
        self.threads = threads
        # `Needs` describes a function's parameters, and whether the function is async.
        self.needs = needs = listener.needs()
        self.wants_record = listener.parameter()[1]
        self.middlewares = listener.middlewares()
        self.dependencies = listener.all_dependencies()
        dependency_needs = listener.dependency_needs()
        # Database connections are repaired in each mode in which user code runs: True stands for
        # async code, and False for plain code.
        async_modes = [needs.is_async]
        if any(other.is_async != needs.is_async for other in dependency_needs) or (
            self.middlewares and not needs.is_async
        ):
            async_modes.insert(0, not needs.is_async)
        self.implicit = [
            Dependency(function)
            for is_async in async_modes
            for function in implicit_dependencies(listener, is_async)
        ]
        self.has_record_readers = bool(dependency_needs or self.middlewares or needs.records)
        """Whether middleware, a dependency or a further parameter may read the `Record`."""
        self.is_bare = (
            not (self.has_record_readers or self.implicit)
            and listener.timeout is None
            and not needs.is_value_named
            and needs.is_async == (threads is not None)
        )
        """Whether `listener.function(value)` is the whole call."""

    async def call(self, record: Any) -> Any:
        """Call the handler through all layers, and return its answer.

        `record` is a `Record`, or a list of them for a batch.
        """
        return await _Call(self).run(record)


class _Call:
    """One call of a handler through all layers, with its timer and its borrowed thread."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self._thread: CallThread | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._has_timed_out = False

    async def run(self, record: Any) -> Any:
        listener, threads = self._chain.listener, self._chain.threads
        if threads is not None and threads.abandoned:
            # The thread of a call that timed out may still run. Calls for its keys wait for it.
            seconds = listener.timeout or _CLEAN_UP_SECONDS
            await threads.wait_for_abandoned(
                _ordering_keys(listener, record), seconds, listener.name
            )
        if listener.timeout is not None:
            self._cancel_after(listener.timeout, asyncio.current_task())
        try:
            return await self._await_with_timeout_error(
                self._call_with_implicit_dependencies, record
            )
        finally:
            if self._timer is not None:
                self._timer.cancel()
            if threads is not None and self._thread is not None:
                threads.release(self._thread, lambda: _ordering_keys(listener, record))

    def _cancel_after(self, seconds: float, task: Any) -> None:
        def cancel() -> None:
            self._has_timed_out = True
            task.cancel()
            self._cancel_after(_CLEAN_UP_SECONDS, task)

        self._timer = asyncio.get_running_loop().call_later(seconds, cancel)

    async def _await_with_timeout_error(
        self, step: Callable[..., Awaitable[Any]], *arguments: Any
    ) -> Any:
        """Await `step`, and convert a cancellation by the time limit into CallTimeoutError.

        Clean-up code and middleware must see an Exception, or they would not roll back.
        """
        try:
            return await step(*arguments)
        except asyncio.CancelledError as error:
            if not self._has_timed_out:
                raise
            listener = self._chain.listener
            raise CallTimeoutError(
                f"listener {listener.name} has exceeded timeout={listener.timeout:g}"
            ) from error

    async def _call_with_implicit_dependencies(self, record: Any) -> Any:
        """Run the call inside the implicit dependencies, which repair database connections."""
        if not self._chain.implicit:
            return await self._call_middleware(0, record)
        async with AsyncExitStack() as stack:
            for dependency in self._chain.implicit:
                await self._resolve_dependency(dependency, record, stack, {})
            return await self._call_middleware(0, record)

    async def _call_middleware(self, index: int, record: Any) -> Any:
        """Run the middleware at `index`, or the handler if no middleware is left."""
        chain = self._chain
        if index == len(chain.middlewares):
            async with AsyncExitStack() as stack:
                return await self._await_with_timeout_error(self._call_handler, record, stack)
        answer = None
        inner_calls: list[Coroutine[Any, Any, Any]] = []
        received_offsets = passed_offsets = _batch_offsets(record)

        async def call_inner(record: Any) -> Any:
            nonlocal answer, passed_offsets
            if not isinstance(record, Record if chain.listener.batch is None else list):
                raise TypeError("pass the middleware's first argument to call_next")
            offsets = _batch_offsets(record)
            answer, passed_offsets = await self._call_middleware(index + 1, record), offsets
            return answer

        def call_next(record: Any) -> Coroutine[Any, Any, Any]:
            inner_calls.append(call_inner(record))
            return inner_calls[-1]

        result = await chain.middlewares[index](record, call_next)
        if inspect.iscoroutine(result):  # `return call_next(record)`
            result = await result
        for call in inner_calls:
            if inspect.getcoroutinestate(call) == inspect.CORO_CREATED:
                call.close()
                raise TypeError(
                    f"the middleware {name_of(chain.middlewares[index])} must await call_next"
                )
        if result is not None and result is not answer:
            return result
        # If the middleware forgot `return`, use the handler's answer.
        return _reorder_handler_results(answer, passed_offsets, received_offsets)

    async def _call_handler(self, record: Any, stack: AsyncExitStack) -> Any:
        chain = self._chain
        cache: dict[Function, Any] = {}
        for dependency in chain.dependencies:
            await self._resolve_dependency(dependency, record, stack, cache)
        arguments = await self._resolve_arguments(chain.needs, record, stack, cache)
        value = record
        if not chain.wants_record:
            value = [item.value for item in record] if isinstance(record, list) else record.value
        parameter, function = chain.needs.value, chain.listener.function
        if parameter is not None and chain.needs.is_value_named:
            call = partial(function, **arguments, **{parameter.name: value})
        else:
            call = partial(function, value, **arguments)
        return await (call() if chain.needs.is_async else self._run_blocking(call))

    async def _resolve_arguments(
        self, needs: Needs, record: Any, stack: AsyncExitStack, cache: dict[Function, Any]
    ) -> dict[str, Any]:
        arguments = dict.fromkeys(needs.records, record)
        for name, dependency in needs.dependencies.items():
            arguments[name] = await self._resolve_dependency(dependency, record, stack, cache)
        return arguments

    async def _resolve_dependency(
        self, dependency: Dependency, record: Any, stack: AsyncExitStack, cache: dict[Function, Any]
    ) -> Any:
        """Return a dependency's value.

        `stack` receives its clean-up, and `cache` lasts for one call.
        """
        if dependency.use_cache and dependency.dependency in cache:
            return cache[dependency.dependency]
        function = overridden(dependency.dependency, self._chain.listener.scopes)
        needs = dependency_needs(function)
        if needs.is_async and self._chain.threads is None:
            raise TypeError(f"set the async override {name_of(function)} before the app starts")
        call = partial(function, **await self._resolve_arguments(needs, record, stack, cache))
        if needs.yields:
            value = await self._enter_dependency(call(), stack)
        elif needs.is_async:
            value = await call()
        else:
            value = await self._run_blocking(call)
        cache.setdefault(dependency.dependency, value)
        return value

    async def _enter_dependency(self, result: Any, stack: AsyncExitStack) -> Any:
        """Enter a dependency that yields, and return its value.

        If the generator swallows the handler's error, the attempt still fails.
        """
        manager: Any = result
        if inspect.isasyncgen(result):
            manager = asynccontextmanager(lambda: result)()
        elif inspect.isgenerator(result):
            manager = contextmanager(lambda: result)()
        is_async = hasattr(manager, "__aenter__")
        is_open = False

        def open_plain() -> Any:
            nonlocal is_open
            value, is_open = manager.__enter__(), True
            return value

        async def close(*error: Any) -> None:
            if is_async:
                await manager.__aexit__(*error)
            else:
                await self._run_blocking(
                    lambda: is_open and manager.__exit__(*error), is_clean_up=True
                )

        if is_async:
            value = await manager.__aenter__()
            stack.push_async_exit(close)
            return value
        # Register the clean-up before entering. If the call is cancelled, its thread continues and
        # may still enter the context manager.
        stack.push_async_exit(close)
        return await self._run_blocking(open_plain)

    async def _run_blocking(self, function: Callable[[], Any], *, is_clean_up: bool = False) -> Any:
        """Run a plain function on the call's borrowed thread, or directly on a worker's thread."""
        if (threads := self._chain.threads) is None:
            return function()
        self._thread = self._thread or threads.borrow()
        return await self._thread.run(function, is_clean_up=is_clean_up)


def _batch_offsets(record: Any) -> list[int]:
    """Return the offsets of a batch, whose records are all from one partition.

    Returns an empty list for a single record.
    """
    return [record.offset for record in record] if isinstance(record, list) else []


def _reorder_handler_results(answers: Any, passed: list[int], received: list[int]) -> Any:
    """Reorder a batch's answers to match the records that a middleware received.

    `received` has the offsets of those records, and `passed` has the offsets that the middleware
    passed to `call_next`. The two lists differ if the middleware has sorted or filtered the batch.
    A record that was filtered out gets the answer None.
    """
    if passed == received or not isinstance(answers, list | tuple) or len(answers) != len(passed):
        return answers
    if all(type(answer) is Answer and answer.key is not None for answer in answers):
        return answers
    by_offset = dict(zip(passed, answers, strict=True))
    if len(by_offset) < len(passed) or not by_offset.keys() <= set(received):
        return answers  # the middleware passed duplicate or new records
    return [by_offset.get(offset) for offset in received]


def _ordering_keys(listener: Listener, record: Any) -> set[Hashable]:
    """Return the ordering keys of a call. Two calls that share a key must not overlap."""
    records: list[Record[Any]] = record if isinstance(record, list) else [record]
    if listener.order == "partition":
        return {(item.topic, item.partition) for item in records}
    return {
        (
            item.topic,
            item.partition,
            item.offset if item.key is None or listener.queue else item.key,
        )
        for item in records
    }
