"""Calls a handler: decodes the records, passes them, and encodes the handler's results.

A result that goes to the listener's `to` topic is called an *answer*. This module sends nothing.

A *handler* is the user's function. A `Listener` is a handler with its topics and options. *Outputs*
are the records that calls produce: answers, and with `exactly_once` also the handler's sends, which
a `Stage` buffers until the call has succeeded.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
from collections.abc import Callable
from contextlib import nullcontext, suppress
from contextvars import Context, copy_context
from functools import cached_property
from itertools import islice
from operator import length_hint
from time import monotonic
from typing import Any, Final

from confluent_kafka import Message

from ottla.app.call_threads import CallThreads
from ottla.app.chain import Chain
from ottla.app.codecs import SchemaPending, UndecodableError, codec_for
from ottla.app.codecs.plain import bare_encoder
from ottla.app.dispatch import Dispatch
from ottla.app.errors import Reject, SchemaRefusedError, describe
from ottla.app.interfaces import Services
from ottla.app.isolation import run_in_own_task
from ottla.app.listener import Listener
from ottla.app.outputs import ANY_PARTITION, Output, Outputs, Source
from ottla.app.records import Answer, Record, header_list, headers_of, key_bytes
from ottla.app.staging import Stage, current_stage
from ottla.app.stalls import STALL_SECONDS, NeedsRestart
from ottla.core.errors import ConfigError

logger = logging.getLogger("ottla.app")

_SCHEMA_ID_HEADER: Final = "__value_schema_id"
RUN_SECONDS: Final = 0.004
"""How long a handler that never suspends may occupy the loop."""
_CALLS_PER_CLOCK_READING: Final = 32
_START_CHECK_SECONDS_MAX: Final = 10.0
"""How long the start waits for a registry that neither responds nor fails."""
_CAUSES_MAX: Final = 50


class Work:
    """The records that one worker passes to the handler in order, and the results of these calls.

    The calls stop at the first error.
    """

    def __init__(self, records: list[Message], attempt: int) -> None:
        self.unstarted = iter(records)
        self.attempt = attempt
        self.outputs = Outputs()
        """The answers and sends of the calls that succeeded."""
        self.error: BaseException | None = None
        """The error of the last call, if that call failed."""
        self.started_at = monotonic()
        self.seconds = 0.0
        self.settled = 0
        """How many records were reported to the scheduler as finished before the work ended."""
        self.succeeded: set[int] = set()
        """The indexes of the handlers that have had a success.

        Listeners with several handlers need this, since each handler has its own circuit breaker.
        """
        self.awaits_schema = False
        self.refusal: str | None = None
        """The text of the registry's refusal, while the work waits for it to accept a schema."""
        self.is_revoked = False
        """Setting this flag ends a wait for the schema registry, with SchemaPending as the error.
        """

    def withdraw(self) -> int:
        """Remove the records whose calls have not started, and return their number.

        This is atomic under the GIL.
        """
        return len(list(self.unstarted))


class Caller:
    """Calls the handlers for all workers of a listener.

    The constructor raises ConfigError if an annotation is not supported. Each call starts with the
    context variables of its worker, and cannot change them.
    """

    def __init__(self, listener: Listener, services: Services) -> None:
        try:
            self.is_async = listener.is_async
            threads = CallThreads() if self.is_async else None
            self._handlers = [_Handler(handler, services, threads) for handler in listener.handlers]
            self._dispatch = Dispatch(listener.handlers) if listener.dispatches else None
        except ConfigError as error:
            raise ConfigError(f"listener {listener.name}: {error}") from None
        self._listener = listener
        self._services = services
        self._tracer = services.tracer
        self._halt = services.halt
        # A *bare* handler has no middleware, dependencies or time limit around it.
        self._uses_fast_path = (
            self._handlers[0].chain.is_bare and self._dispatch is None and self._tracer is None
        )

    async def register_answer_schemas(self) -> None:
        """Register the schemas of the answers, unless the registry is unavailable.

        Raises ConfigError if the registry refuses a schema.
        """
        deadline = monotonic() + _START_CHECK_SECONDS_MAX
        for handler, options in zip(self._handlers, self._listener.handlers, strict=True):
            while options.to is not None:
                try:
                    handler.register_answer_schema(options.to)
                    break
                except SchemaRefusedError as error:
                    raise ConfigError(f"listener {options.name} cannot start: {error}") from None
                except SchemaPending as pending:
                    if pending.has_failed or monotonic() > deadline:
                        return
                    await pending.wait()

    def handler_of(self, message: Message) -> int | None:
        """Return the index of the record's handler, or None if no handler accepts the record."""
        with suppress(UndecodableError):
            return self._choose_handler(message)
        return None

    def hanging(self, work: Work, message: Message, now: float) -> str | None:
        """Describe the problem if the call in progress has lasted too long, or return None."""
        if (refusal := work.refusal) is not None:
            return f"its records wait until the registry accepts a schema: {refusal}"
        if work.awaits_schema and now - work.started_at > STALL_SECONDS:
            return f"the call for {describe(message)} waits for the schema registry"
        if work.awaits_schema or now - work.started_at <= self._max_poll_interval_seconds:
            return None
        return NeedsRestart(
            f"the call for {describe(message)} has lasted over "
            f"{self._max_poll_interval_seconds:g} s (max.poll.interval.ms)"
        )

    @cached_property
    def _max_poll_interval_seconds(self) -> float:
        return float(self._services.connection.common().get("max.poll.interval.ms", 300_000)) / 1000

    def _choose_handler(self, source: Source) -> int | None:
        """Return the index of the handler for a record or batch, or None to skip it."""
        if (dispatch := self._dispatch) is None or isinstance(source, list):
            return 0
        headers = dict(headers_of(source)) if dispatch.reads_headers else {}
        return dispatch.choose(headers, source.value())

    def call_blocking(self, work: Work) -> None:
        """Call the handlers on this thread.

        Use this only if `is_async` is False, in which case no coroutine here suspends.
        """
        began_at, base = monotonic(), copy_context()
        while length_hint(work.unstarted) and work.error is None:
            context = base.copy()
            with suppress(StopIteration):
                # The coroutine never suspends, so one `send` runs it to its end.
                context.run(self._call_in_context(work, context, base, math.inf).send, None)
        work.seconds = monotonic() - began_at

    async def call_async(self, work: Work) -> None:
        """Call the handlers on the event loop.

        Use this only if `is_async` is True. Records that do not fit into the time slice stay in
        `work.unstarted`.
        """
        began_at, base = monotonic(), copy_context()
        ends_at = began_at + 2 * RUN_SECONDS
        while length_hint(work.unstarted) and work.error is None:
            context = base.copy()
            await run_in_own_task(self._call_in_context(work, context, base, ends_at), context)
            if monotonic() > ends_at:
                break
        work.seconds = monotonic() - began_at

    async def _call_in_context(
        self, work: Work, context: Context, base: Context, ends_at: float
    ) -> None:
        """Call the handler for one record after another inside `context`, the current context.

        The calls share this context and task to save time. If a call changes a context variable or
        leaves a cancellation on the task, this method returns, so that the next record gets a clean
        context and task. `base` is the unchanged context, and `ends_at` is the end of the time
        slice.
        """
        task = asyncio.current_task() if self.is_async else None
        # Without a task, `int()` stands in for `task.cancelling()`, and always returns 0.
        cancelling: Callable[[], int] = int if task is None else task.cancelling
        try:
            if self._listener.batch is not None:
                if messages := list(work.unstarted):
                    try:
                        await self._call(work, messages)
                    except Exception as error:
                        if not await self._repeat_after_refusal(work, messages, error):
                            raise
            elif self._uses_fast_path:
                await self._call_handler_fast_path(work, context, base, cancelling, ends_at)
            else:
                for message in work.unstarted:
                    try:
                        await self._call(work, message)
                    except Exception as error:
                        if not await self._repeat_after_refusal(work, message, error):
                            raise
                    if _contexts_differ(context, base) or cancelling() or monotonic() > ends_at:
                        break
        except KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as error:  # also a CancelledError of a task that the handler awaited
            work.error = _find_system_exit(error) or error
            if isinstance(work.error, SystemExit):
                self._halt(work.error)

    async def _call_handler_fast_path(
        self,
        work: Work,
        context: Context,
        base: Context,
        cancelling: Callable[[], int],
        ends_at: float,
    ) -> None:
        """Call the handler for each record. This fast path inlines the usual case of `_call`."""
        listener, handler, is_async = self._listener, self._handlers[0], self.is_async
        function, exactly_once = listener.function, listener.exactly_once
        parse, wants_record = handler.parse, handler.chain.wants_record
        # The envelope is the topic, headers and partition that ordinary answers share.
        outputs, envelope = work.outputs, handler.default_envelope
        answer_type, encode_answer = handler.last_answer_encoder
        staged: list[Output] = []
        while length_hint(work.unstarted):
            for message in islice(work.unstarted, _CALLS_PER_CLOCK_READING):
                try:
                    value = parse(message.value())
                except Exception:  # `handler.value` decodes again, with a helpful error
                    value = await self._retry_until_schema_arrives(work, handler.value, message)
                if wants_record:
                    value = _make_record(message, value, work.attempt, dict(headers_of(message)))
                try:
                    if exactly_once:
                        token = current_stage.set(stage := Stage(listener, message))
                        try:
                            result = await function(value) if is_async else function(value)
                            staged = stage.finish()
                        except BaseException:
                            stage.discard()
                            raise
                        current_stage.reset(token)
                    else:
                        result = await function(value) if is_async else function(value)
                except Exception as error:
                    if await self._repeat_after_refusal(work, message, error):
                        return
                    raise
                # The answer has the same type as the last one, so the cached encoder applies.
                if type(result) is answer_type and not staged:
                    try:
                        outputs.values.append(encode_answer(result))
                    except Exception:  # `handler.answers` raises a helpful error
                        outputs.add(handler.answers(message, result))
                    else:
                        outputs.keys.append(message.key())
                        outputs.envelopes.append(envelope)
                        outputs.sources.append(message)
                elif result is not None:
                    try:
                        answers = await self._retry_until_schema_arrives(
                            work, handler.answers, message, result
                        )
                    except BaseException:
                        if staged:
                            stage.discard()
                        raise
                    outputs.add(staged + answers)
                    if handler.has_plain_answers and type(result) not in (answer_type, Answer):
                        answer_type, encode_answer = handler.last_answer_encoder = (
                            type(result),
                            bare_encoder(type(result)),
                        )
                elif staged:
                    outputs.add(staged)
                try:
                    if context != base or cancelling():
                        return
                except Exception:  # see `_contexts_differ`
                    return
            if monotonic() > ends_at:
                return

    async def _call(self, work: Work, source: Source) -> None:
        """Call the matching handler for one record or batch, and add its outputs to `work`."""
        if (index := self._choose_handler(source)) is None:
            return
        listener, tracer, handler = self._listener, self._tracer, self._handlers[index]
        messages = source if isinstance(source, list) else [source]
        chain = handler.chain
        with (
            nullcontext()
            if tracer is None
            else tracer.handling(chain.listener, messages, work.attempt)
        ):
            values = await self._retry_until_schema_arrives(
                work, handler.values, messages, work.attempt
            )
            value = values if source is messages else values[0]
            stage = Stage(listener, source)
            token = current_stage.set(stage) if listener.exactly_once else None
            try:
                result = chain.listener.function(value) if chain.is_bare else chain.call(value)
                if self.is_async or not chain.is_bare:
                    result = await result
                outputs = stage.finish()
                if token is not None:
                    current_stage.reset(token)
                if result is not None:
                    outputs += await self._retry_until_schema_arrives(
                        work, handler.answers, source, result
                    )
            except BaseException:
                stage.discard()
                raise
        work.outputs.add(outputs)
        work.succeeded.add(index)

    async def _repeat_after_refusal(self, work: Work, source: Source, error: Exception) -> bool:
        """Repeat a call whose send had a refused schema, once the registry accepts the schema.

        The repetition uses up no attempt. Returns False at once if `error` has another cause.
        """
        refusal = _find_refusal(error)
        if refusal is None:
            return False
        while True:
            await self._retry_until_schema_arrives(work, refusal.register)
            try:
                await self._call(work, source)
                return True
            except Exception as next_error:
                if (refusal := _find_refusal(next_error)) is None:
                    raise

    async def _retry_until_schema_arrives(
        self, work: Work, function: Callable[..., Any], *arguments: Any
    ) -> Any:
        """Call `function`, and repeat it while the registry is unavailable or refuses a schema."""
        while True:
            try:
                result = function(*arguments)
            except (SchemaPending, SchemaRefusedError) as error:
                if isinstance(error, SchemaPending):
                    pending = error
                else:
                    work.refusal, pending = str(error), SchemaPending(str(error))
                if work.is_revoked:
                    raise pending from None
                work.awaits_schema = True
                if self.is_async:
                    await pending.wait()
                else:
                    pending.wait_sync()
            else:
                if work.awaits_schema:
                    work.started_at, work.awaits_schema, work.refusal = monotonic(), False, None
                return result


class _Handler:
    """Decodes the values of one handler, and encodes its answers."""

    def __init__(self, listener: Listener, services: Services, threads: CallThreads | None) -> None:
        listener.check_parameters()
        self.chain = Chain(listener, threads)
        value_codec = codec_for(listener.parameter()[0], services.registry)
        answer_codec = codec_for(listener.answer(), services.registry)
        self._decode, self._encode = value_codec.decode, answer_codec.encode
        self.register_answer_schema = answer_codec.register
        self._reads_schemas = value_codec.format is not None
        self.parse = value_codec.parse or value_codec.decode
        self.has_plain_answers = listener.to is not None and answer_codec.format is None
        self.last_answer_encoder: tuple[type | None, Callable[[Any], bytes | None]] = None, bytes
        """The type of the latest answer, and its encoder."""
        self.default_envelope = listener.to or "", None, ANY_PARTITION
        self._listener = listener
        self._tracer = services.tracer
        self._has_warned = False

    def value(self, message: Message) -> Any:
        """Decode the value of one record. Raises UndecodableError or SchemaPending."""
        try:
            return self._decode(message.value())
        except UndecodableError:
            if self._reads_schemas and _SCHEMA_ID_HEADER in dict(headers_of(message)):
                raise UndecodableError(
                    f"the schema id is in the header {_SCHEMA_ID_HEADER}, which is not supported; "
                    "the producer must put the id at the start of the value"
                ) from None
            raise

    def values(self, messages: list[Message], attempt: int) -> list[Any]:
        """Decode the records into the arguments of the handler.

        If middleware, dependencies or a time limit surround the handler, the results are always
        `Record` objects.
        """
        try:
            return self._decode_values(messages, attempt)
        except UndecodableError:
            if self._reads_schemas:
                for message in messages:
                    self.value(message)  # explains the error
            raise

    def _decode_values(self, messages: list[Message], attempt: int) -> list[Any]:
        chain, decode = self.chain, self._decode
        if chain.wants_record or chain.has_record_readers:
            return [
                _make_record(message, decode(message.value()), attempt, dict(headers_of(message)))
                for message in messages
            ]
        if chain.is_bare:
            return [decode(message.value()) for message in messages]
        return [_make_record(message, decode(message.value()), attempt, {}) for message in messages]

    def answers(self, source: Source, result: Any) -> list[Output]:
        """Encode a handler's result as outputs. There are none if the listener has no `to`."""
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError("the handler returned a coroutine; use 'async def', and await it")
        if (to := self._listener.to) is None:
            if type(result) is Answer and not self._has_warned:
                self._has_warned = True
                logger.warning(
                    "listener %s returns an Answer, which is dropped; name its topic with to=",
                    self._listener.name,
                )
            return []
        if not isinstance(source, list):
            return [self._encode_answer(source, to, result)]
        if isinstance(result, list | tuple):
            # If every answer has an explicit key, the answers need not match the records by
            # position. The whole batch is then the source of each answer.
            if all(type(answer) is Answer and answer.key is not None for answer in result):
                return [self._encode_answer(source, to, answer) for answer in result]
            if len(result) == len(source):
                pairs = zip(source, result, strict=True)
                return [
                    self._encode_answer(message, to, answer)
                    for message, answer in pairs
                    if answer is not None
                ]
        raise TypeError(
            "a batch handler returns a list with one answer or None for each record, or a list of "
            "Answer(value, key=…)"
        )

    def _encode_answer(self, source: Source, to: str, value: Any) -> Output:
        key = None if isinstance(source, list) else source.key()
        headers = None
        if type(value) is Answer:
            key = key if value.key is None else key_bytes(value.key)
            value, headers = value.value, header_list(value.headers)
        data = None if value is None else self._encode(value, to)
        if self._tracer is None:
            return source, to, data, key, headers, ANY_PARTITION
        with self._tracer.sending(to, headers := headers or []):
            return source, to, data, key, headers, ANY_PARTITION


def _contexts_differ(first: Context, second: Context) -> bool:
    """Return whether two contexts differ.

    This costs one pointer comparison if no variable was set.
    """
    try:
        return first != second
    except Exception:  # values such as arrays cannot be compared
        return True


def _find_refusal(error: BaseException | None) -> SchemaRefusedError | None:
    """Return the SchemaRefusedError that the error is, contains or was raised from, or None."""
    for _ in range(_CAUSES_MAX):  # causes can form a cycle
        if error is None or isinstance(error, Reject):
            break
        if isinstance(error, SchemaRefusedError):
            return error
        if isinstance(error, BaseExceptionGroup):
            return next(filter(None, map(_find_refusal, error.exceptions)), None)
        error = error.__cause__
    return None


def _find_system_exit(error: BaseException) -> SystemExit | None:
    """Return the SystemExit that the error is or contains, or None."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(_find_system_exit, error.exceptions)), None)
    return error if isinstance(error, SystemExit) else None


def _make_record(
    message: Any, value: object, attempt: int, headers: dict[str, bytes | None]
) -> Record[object]:
    key = message.key()
    timestamp_type, timestamp_ms = message.timestamp()
    return Record(
        value,
        None if key is None else key.decode("utf-8", "surrogateescape"),
        headers,
        message.topic(),
        message.partition(),
        message.offset(),
        timestamp_ms if timestamp_type else None,
        attempt,
    )
