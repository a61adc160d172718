"""Converts a coordinator's future into the response of an API, at once if the result is known.

Building a large response may *pause*, that is, let the event loop run other tasks in between.
`Work` runs a function that may pause: `advance` starts it and returns whether it has finished, and
awaiting the `Work` runs the rest.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Any, Final

from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import Work, paced, pause

CONCURRENT_SUBMISSIONS_MAX: Final = 256
"""The most groups or transactions of one request that are submitted at the same time."""


def respond_when_done[ResultT, ResponseT](
    future: asyncio.Future[ResultT],
    succeed: Callable[[ResultT], ResponseT],
    fail: Callable[[ErrorCode, str | None], ResponseT],
) -> ResponseT | asyncio.Future[ResponseT]:
    """Return the response if it is known, else a future of it.

    A lost connection cancels the returned future, which then cancels `future` too. The coordinator
    thus learns that the member is gone.
    """
    if future.done():
        return _to_response(future, succeed, fail)
    response: asyncio.Future[ResponseT] = future.get_loop().create_future()
    response.add_done_callback(partial(_propagate_cancellation, future))
    future.add_done_callback(partial(_propagate_result, response, succeed, fail))
    return response


def _to_response[ResultT, ResponseT](
    future: asyncio.Future[ResultT],
    succeed: Callable[[ResultT], ResponseT],
    fail: Callable[[ErrorCode, str | None], ResponseT],
) -> ResponseT:
    try:
        result = future.result()
    except ProtocolError as error:
        return fail(error.code, error.message)
    return succeed(result)


def _propagate_cancellation(future: asyncio.Future[Any], response: asyncio.Future[Any]) -> None:
    if response.cancelled():
        future.cancel()


def _propagate_result[ResponseT, ResultT](
    response: asyncio.Future[ResponseT],
    succeed: Callable[[ResultT], ResponseT],
    fail: Callable[[ErrorCode, str | None], ResponseT],
    future: asyncio.Future[ResultT],
) -> None:
    if future.cancelled():
        response.cancel()
    elif response.done():
        future.exception()  # retrieved, so that asyncio does not log it
    else:
        work = Work(
            partial(_complete_response, response, partial(_to_response, future, succeed, fail))
        )
        if not work.advance():
            task = asyncio.ensure_future(work)
            response.add_done_callback(lambda _: response.cancelled() and task.cancel())


def _complete_response[ResponseT](
    response: asyncio.Future[ResponseT], convert: Callable[[], ResponseT]
) -> None:
    complete: Callable[[], None]
    try:
        complete = partial(response.set_result, convert())
    except Exception as error:
        complete = partial(response.set_exception, error)
    if not response.done():  # The response may have been cancelled during a pause.
        complete()


def failed_future(code: ErrorCode, message: str) -> asyncio.Future[Any]:
    """Return a future that has already failed with this code."""
    future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    future.set_exception(ProtocolError(code, message))
    return future


def submit_each[KeyT, ResultT](
    keys: Sequence[KeyT], submit: Callable[[KeyT], asyncio.Future[ResultT]]
) -> AsyncIterator[tuple[KeyT, ResultT | ProtocolError]]:
    """Submit a request for each key, and yield each key with its result or its error.

    The first `CONCURRENT_SUBMISSIONS_MAX` requests are submitted before this returns, and each
    further one when an earlier one is done. Members' heartbeats therefore never wait behind all of
    them.
    """
    futures = deque(submit(key) for key in paced(keys[:CONCURRENT_SUBMISSIONS_MAX]))

    async def outcomes() -> AsyncIterator[tuple[KeyT, ResultT | ProtocolError]]:
        for next_position, key in enumerate(keys, CONCURRENT_SUBMISSIONS_MAX):
            outcome: ResultT | ProtocolError
            try:
                outcome = await futures.popleft()
            except ProtocolError as error:
                outcome = error.with_traceback(None)
            if next_position < len(keys):
                futures.append(submit(keys[next_position]))
            pause()
            yield key, outcome

    return outcomes()
