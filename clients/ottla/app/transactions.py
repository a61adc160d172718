"""`App.transaction`: keeps the sends of a block in memory, and writes them when the block ends.

No code of the user runs while the cluster has an open transaction, so a slow block delays no
reader, and a few producers serve any number of blocks.

A *block* is the body of ``with app.transaction()``. The classes `Block` and `Stage` buffer its
sends (staging.py). A block inside another transaction of the same app adds its sends to the outer
buffer, and commits nothing itself.
"""

from __future__ import annotations

import os
import sys
import threading
import time
import uuid
import weakref
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, Protocol

from confluent_kafka import KafkaException

from ottla.app import propagation, rights
from ottla.app.batch_producer import Abandoned, BatchProducer, Undelivered
from ottla.app.connection import Connection
from ottla.app.environment import call_blocking, running_loop, watch_forks
from ottla.app.errors import SendError
from ottla.app.listener import Listener
from ottla.app.observer import Observer
from ottla.app.outputs import Output
from ottla.app.sender import delivery_seconds
from ottla.app.staging import Block, current_stage, stage_at, stage_of
from ottla.core.errors import OttlaError

_PRODUCERS_MAX: Final = 4
_FALLBACK_COMMIT_SECONDS: Final = 30.0
"""The time limit of a commit if `message.timeout.ms` is unlimited."""

_IdleProducer = tuple[BatchProducer, "_Deadline"]


class CommitUnknown(SendError):
    """The cluster did not confirm a commit.

    The cluster has either all records of the transaction or none.
    """


class _App(Protocol):
    listeners: list[Listener]
    observers: list[Observer]

    def _ensure_committer(self) -> Committer: ...


class Transaction:
    """The context manager of `App.transaction`, for one ``with`` or ``async with``."""

    def __init__(self, app: _App) -> None:
        self._app = app
        self._block: Block | None = None

    def __enter__(self) -> None:
        if self._block is not None:
            raise OttlaError("this transaction was used before; call app.transaction() again")
        propagation.install()
        stage = stage_at(sys._getframe())
        outer = stage_of(stage, self._app, self._app.listeners)
        # A task can outlive the block in which it was created. A transaction in that task then
        # commits by itself, since the outer block has ended.
        self._outer = None if isinstance(outer, Block) and outer.source is None else outer
        self._block = Block(self._app, stage)
        self._token = current_stage.set(self._block)
        self._process_id = os.getpid()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if outputs := self._end(has_failed=kind is not None):
            self._commit(self._app._ensure_committer(), outputs, time.monotonic())

    async def __aenter__(self) -> None:
        running_loop()
        self.__enter__()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if outputs := self._end(has_failed=kind is not None):
            committer = self._app._ensure_committer()
            await running_loop().run_in_executor(
                committer.threads, self._commit, committer, outputs, time.monotonic()
            )

    def _end(self, has_failed: bool) -> list[Output]:
        """Close the block, and return what remains to be committed."""
        assert self._block is not None
        self._block.end()
        try:
            current_stage.reset(self._token)
        except ValueError:
            if not has_failed:
                self._block.discard()
                raise OttlaError(
                    "app.transaction() began in another task or thread, so sends may have missed "
                    "it; in a dependency of FastAPI, use 'async def' and 'async with'"
                ) from None
        # A forked child commits nothing, since its parent commits the block.
        if os.getpid() != self._process_id:
            return []
        if has_failed:
            self._block.discard()
            return []
        try:
            outputs = self._block.finish()
            if self._outer is None or not outputs:
                return outputs
            self._outer.add([output[1:] for output in outputs])
        except SendError:
            self._block.discard()
            raise
        if isinstance(self._outer, Block):
            self._outer.id_checks = self._block.id_checks | self._outer.id_checks
        return []

    def _commit(self, committer: Committer, outputs: list[Output], began_at: float) -> None:
        assert self._block is not None
        checks = self._block.id_checks.values()
        try:
            committer.commit(outputs, began_at, lambda: all(check() for check in checks))
        except SendError as error:
            if not isinstance(error, CommitUnknown):
                self._block.discard()
            raise
        for topic, count in Counter(output[1] for output in outputs).items():
            for observer in self._app.observers:
                observer.sent(topic, count)


class Committer:
    """Writes each list of records in a transaction of its own. Any thread may call it."""

    def __init__(self, name: str, connection: Connection) -> None:
        self.threads = ThreadPoolExecutor(_PRODUCERS_MAX, "ottla-commit")
        """The threads for callers on an event loop.

        During an outage, commits would otherwise fill the loop's own executor.
        """
        self._name = name
        self._connection = connection
        self._timeout_seconds = delivery_seconds(connection.producer()) or _FALLBACK_COMMIT_SECONDS
        self._slots = threading.Semaphore(_PRODUCERS_MAX)
        self._idle: list[_IdleProducer] = []
        self._is_closed = False
        watch_forks(self)
        self._finalizer = weakref.finalize(self, _close_idle, self._idle)  # also runs at exit

    def commit(
        self,
        outputs: Sequence[Output],
        began_at: float,
        has_valid_ids: Callable[[], bool] = lambda: True,
    ) -> None:
        """Write the records in one transaction, if `has_valid_ids` confirms their schema ids.

        If this raises SendError, nothing is committed, unless the error is a CommitUnknown.
        """
        ends_at = began_at + self._timeout_seconds
        left = ends_at - time.monotonic()
        if left <= 0 or not self._slots.acquire(timeout=left):
            raise self._not_committed_error("earlier transactions still wait for the cluster")
        errors: list[SendError | None] = []
        try:
            call_blocking(lambda: errors.append(self._write(outputs, ends_at, has_valid_ids)))
        finally:
            self._slots.release()
            if self._is_closed:
                self.close()
        if errors[0] is not None:
            raise errors[0]

    def close(self) -> None:
        """Disconnect. A commit in progress continues, and then closes its producer."""
        self._is_closed = True
        _close_idle(self._idle)

    def _after_fork(self) -> None:
        self._finalizer.detach()
        self._idle = []

    def _write(
        self, outputs: Sequence[Output], ends_at: float, has_valid_ids: Callable[[], bool]
    ) -> SendError | None:
        # The cluster may have expired the id of an idle producer, so a new producer tries again.
        if (idle := _pop_idle_producer(self._idle)) is not None:
            error = self._try_transaction(*idle, outputs, ends_at, has_valid_ids, is_new=False)
            if error is None or isinstance(error, CommitUnknown) or time.monotonic() > ends_at:
                return error
        deadline, transactional_id = _Deadline(), f"{self._name}-{uuid.uuid4().hex}"
        try:
            producer = BatchProducer(self._connection.producer(), deadline, transactional_id)
        except KafkaException as config_error:
            return self._not_committed_error(f"config is wrong: {config_error.args[0].str()}")
        return self._try_transaction(
            producer, deadline, outputs, ends_at, has_valid_ids, is_new=True
        )

    def _try_transaction(
        self,
        producer: BatchProducer,
        deadline: _Deadline,
        outputs: Sequence[Output],
        ends_at: float,
        has_valid_ids: Callable[[], bool],
        is_new: bool,
    ) -> SendError | None:
        deadline.ends_at = ends_at
        has_begun = is_committing = is_committed = False
        try:
            producer.serve_callbacks()
            if is_new:
                producer.init_transactions(self._timeout_seconds)
            if not has_valid_ids():
                return self._not_committed_error(
                    "the registry does not confirm the schema ids of its records, which may belong "
                    "to an earlier cluster; repeat the transaction"
                )
            producer.begin()
            has_begun = True
            producer.write(outputs)
            is_committing = True
            producer.commit_records()
            is_committed = True
            return None
        except Undelivered as error:
            code = min(error.codes)
            rights.note_refused_topic(producer, error)
            advice = rights.write_advice(self._connection, error)
            return self._not_committed_error(f"{error}{advice}", code)
        except Abandoned:
            reason, code = "no response in time", None
        except KafkaException as error:
            reason, code = error.args[0].str(), error.args[0].code()
            reason = "no response in time" if error.args[0].retriable() else reason
            needed = rights.to_transact(self._name), *(rights.to_write(row[1]) for row in outputs)
            reason += rights.advice(self._connection, error.args[0], *needed)
            is_committing = is_committing and not error.args[0].txn_requires_abort()
        finally:
            if is_committed:
                self._idle.append((producer, deadline))
            else:
                producer.close()
        if is_committing:
            return CommitUnknown(
                f"the cluster at {self._connection.bootstrap} has committed all records of the "
                f"transaction or none, so repeating it can duplicate them: {reason}",
                code,
            )
        if not has_begun:
            reason += (
                "; check that the cluster runs, and allows transactional ids that begin with "
                f"{self._name + '-'!r}"
            )
        return self._not_committed_error(reason, code)

    def _not_committed_error(self, reason: str, code: int | None = None) -> SendError:
        place = f"the cluster at {self._connection.bootstrap}"
        return SendError(f"{place} has not committed the transaction: {reason}", code)


def _pop_idle_producer(idle: list[_IdleProducer]) -> _IdleProducer | None:
    try:
        return idle.pop()
    except IndexError:
        return None


def _close_idle(idle: list[_IdleProducer]) -> None:
    while (taken := _pop_idle_producer(idle)) is not None:
        producer, _ = taken
        producer.close()


class _Deadline(threading.Event):
    """An event that counts as set once the monotonic clock passes `ends_at`.

    A `BatchProducer` takes it as its `abandoned` event, and so stops waiting at that time.
    """

    ends_at = 0.0

    def is_set(self) -> bool:
        return time.monotonic() > self.ends_at
