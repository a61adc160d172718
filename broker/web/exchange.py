"""One HTTP request in the web process: its calls to the node, and its response.

The *web process* is the node's child process that serves the console and the HTTP API. It has no
access to the cluster of its own. The node answers each call (broker/http/site/messages.py) with a
*reply*. This module also has the path router and the concurrency limit that the handlers share.
"""

from __future__ import annotations

import contextlib
import itertools
import queue
import re
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, cast

import msgspec

from broker.http.site.messages import Call, Reply, Request, Respond, encode_frame
from broker.http.site.problems import PROBLEM_JSON_MEDIA_TYPE, Problem
from broker.ports.fair_share import FairShareBudget, fair_share_owner


class RequestCancelled(BaseException):
    """The request is cancelled, because nobody waits for the response.

    Every later call to the node raises this exception.
    """


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response.

    A body that is an iterator is sent piece by piece, as fast as the peer receives it.
    """

    body: bytes | Iterator[bytes] = b""
    media_type: str | None = None
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)


def problem_response(problem: Problem) -> Response:
    return Response(problem.json(), PROBLEM_JSON_MEDIA_TYPE, problem.status, problem.headers)


class Exchange:
    """One HTTP request, with its calls to the node.

    Only the request's thread may use it, except for `on_reply`.
    """

    def __init__(self, request_id: int, request: Request, send: Callable[[bytearray], None]):
        self.request = request
        self.metadata_offset = request.metadata_offset
        """The metadata offset in the node's latest reply."""
        self._request_id = request_id
        self._send = send
        self._call_ids = itertools.count(1)
        self._incoming_replies: queue.SimpleQueue[tuple[int, Reply | None]] = queue.SimpleQueue()
        self._replies: dict[int, Reply | None] = {}
        """The replies by the ids of open calls. A value is None until the reply arrives."""
        self._is_cancelled = False
        self._has_begun = False
        self._has_failed = False
        self._captured_responses: list[Response] | None = None
        """The list that captures the response during `post_within_process`.

        It is None at all other times.
        """

    def close(self) -> None:
        """Free the request's body and the replies.

        A pooled Kafka client keeps a reference to this exchange, and would keep them in memory.
        """
        self.request = msgspec.structs.replace(self.request, body=b"")
        self._incoming_replies = queue.SimpleQueue()
        self._replies.clear()

    @property
    def is_idle(self) -> bool:
        """Whether no call is pending and none has failed, so that the clients can be reused."""
        return not self._replies and not self._has_failed

    def on_reply(self, call_id: int, reply: Reply | None) -> None:
        """Pass a reply from the node to the request's thread. A `reply` of None cancels the
        request.
        """
        self._is_cancelled |= reply is None
        self._incoming_replies.put((call_id, reply))

    def call[T](self, call: Call[T]) -> T:
        """Return the result of a call. The node limits the wait. Raises Problem."""
        call_id = self.start(call)
        self.wait([call_id], None)
        return cast(T, self.result(call_id, call.returns))

    def start(self, call: Call[Any]) -> int:
        """Send a call, and return its id."""
        if self._is_cancelled:
            raise RequestCancelled
        call_id = next(self._call_ids)
        self._replies[call_id] = None
        self._send(encode_frame(self._request_id, call_id, call))
        return call_id

    def wait(self, call_ids: Collection[int], seconds: float | None) -> list[int]:
        """Wait until one of the calls has its reply, and return the ids of the calls that have
        replies.
        """
        deadline = None if seconds is None else time.monotonic() + seconds
        while not (
            replied_ids := [
                pending_id for pending_id in call_ids if self._replies[pending_id] is not None
            ]
        ):
            if self._is_cancelled:
                raise RequestCancelled
            try:
                seconds_left = None if deadline is None else max(0.0, deadline - time.monotonic())
                call_id, reply = self._incoming_replies.get(timeout=seconds_left)
            except queue.Empty:
                break
            if reply is not None and call_id in self._replies:
                self._replies[call_id] = reply
                self.metadata_offset = reply.metadata_offset
        return replied_ids

    def result(self, call_id: int, kind: Any) -> Any:
        """Return the result of a call that has its reply, decoded as `kind`. Raises Problem."""
        reply = self._replies.pop(call_id)
        assert reply is not None
        if reply.failure is not None:
            self._has_failed = True
            raise Problem(*msgspec.structs.astuple(reply.failure))
        return msgspec.msgpack.decode(reply.result, type=kind)

    def abandon(self, call_id: int) -> None:
        """Forget a call, so that its reply is ignored."""
        self._replies.pop(call_id, None)

    def post_within_process(
        self, serve: Callable[[Exchange], None], url: str, body: bytes
    ) -> Response:
        """Let another part of this process serve a POST of the same user. Return its response."""
        original_request, (path, _, query) = self.request, url.partition("?")
        self.request = msgspec.structs.replace(
            original_request, method="POST", path=path, query=query.encode(), headers={}, body=body
        )
        self._captured_responses = []
        try:
            serve(self)
            return self._captured_responses[0]
        finally:
            self.request, self._captured_responses = original_request, None

    def respond(self, response: Response) -> None:
        """Send the response.

        If part of a streamed response has been sent already, the connection is aborted instead, so
        that the client does not take the partial response for a complete one.
        """
        if self._captured_responses is not None:
            self._captured_responses.append(response)
            return
        if self._has_begun:
            self._send(encode_frame(self._request_id, 0, Respond(0, {}, b"", has_more=False)))
            return
        headers = dict(response.headers)
        if (media_type := response.media_type) is not None:
            is_text = media_type.startswith("text/") and media_type != "text/event-stream"
            headers["content-type"] = media_type + "; charset=utf-8" * is_text
        body = response.body
        if not isinstance(body, bytes):
            for piece in body:
                self._has_begun = True
                self.call(Respond(response.status, headers, piece, has_more=True))
                del piece  # frees it while the next piece is awaited
            body = b""
        self._send(
            encode_frame(self._request_id, 0, Respond(response.status, headers, body, False))
        )

    def body(self, bytes_max: int) -> bytes:
        if len(self.request.body) > bytes_max:
            raise Problem(413, f"the body exceeds {bytes_max} bytes; send less at a time")
        return self.request.body


class Router[T]:
    """Finds what serves a path. In a pattern, `{name}` stands for one segment."""

    def __init__(self, routes: Iterable[tuple[str, T]]) -> None:
        self._routes = [
            (re.compile(re.sub(r"\\{(\w+)\\}", r"(?P<\1>[^/]+)", re.escape(pattern))), target)
            for pattern, target in routes
        ]

    def find(self, path: str) -> tuple[T, dict[str, str]] | None:
        """Return the target and the segments, which are still percent-encoded."""
        for pattern, target in self._routes:
            if found := pattern.fullmatch(path):
                return target, found.groupdict()
        return None


class ConcurrencyLimit:
    """Limits concurrent requests to `size` for one user, and to 1.5 times `size` for all users.

    `FairShareBudget` does the counting. A request beyond the limit is refused with status 503, and
    `what` names the kind of request in that error.
    """

    def __init__(self, size: int, what: str) -> None:
        self._in_use = FairShareBudget(size)
        self._what = what
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def acquire(self, request: Request) -> Iterator[None]:
        owner = fair_share_owner(request.principal, request.host)
        with self._lock:
            if not self._in_use.allows(owner):
                raise Problem(
                    503,
                    f"the broker serves {self._in_use.total} {self._what} already, "
                    f"{self._in_use.amount_of(owner)} of them yours; try again, or ask another "
                    "broker",
                )
            self._in_use.add(owner)
        try:
            yield
        finally:
            with self._lock:
                self._in_use.add(owner, -1)
