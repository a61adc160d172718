"""Keeps this broker's in-memory copy of the schema registry up to date.

The registry stores every change as a record in the schemas topic. `SchemasTopicReplayer` reads that
topic and replays its records; it is no follower in the sense of replication. The broker uses the
copy to validate produced batches. A *log id* identifies the log to which an offset refers (see
leader.py). When the id changes, the copy is rebuilt from the topic's start.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
from functools import cached_property, partial
from typing import Final

from broker.schemas.leader import value_of
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.schemas.state import SKIPPED_KEPT_MAX, RegistryState
from storage.process.slicing import for_each_in_slices
lazy from broker.generated.gateway_pb2 import SchemaRecord
lazy from broker.schemas.store import SchemaStore
lazy from broker.schemas.validation import SchemaValidator

logger = logging.getLogger(__name__)

POLL_SECONDS: Final = 0.5


class SchemasTopicReplayer:
    """Replays the schemas topic into `state`.

    The first call of `catch_up` starts a background task, which then reads the topic at least every
    POLL_SECONDS. While the topic cannot be read, or is being read again from its start, `state`
    keeps its last content.
    """

    def __init__(self, store: SchemaStore) -> None:
        self.state = RegistryState()
        """The registry's state. The object may be replaced, so read the attribute again after every
        await.
        """
        self.position: tuple[bytes, int] | None = None
        """The log id and the offset that `state` has reached, or None until the state is loaded. It
        changes whenever `state` changes.
        """
        self._store = store
        self._is_requested = asyncio.Event()
        self._next_read: asyncio.Future[ProtocolError | None] | None = None
        self._task: asyncio.Task[None] | None = None

    async def catch_up(self) -> None:
        """Wait until `state` has every write that was acknowledged before the call.

        All callers that wait at the same time share one read. Raises ProtocolError.
        """
        if self._task is None:
            self._task = asyncio.create_task(self._run(), context=contextvars.Context())
        if self._next_read is None:
            self._next_read = asyncio.get_running_loop().create_future()
            self._is_requested.set()
        if (error := await asyncio.shield(self._next_read)) is not None:
            raise ProtocolError(error.code, error.message)

    @cached_property
    def validator(self) -> SchemaValidator:
        """The validator that checks the batches of topics that demand a schema."""
        return SchemaValidator(self)

    def close(self) -> None:
        # The validator exists only if its cached property has been read.
        if "validator" in vars(self):
            self.validator.worker.close()
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            timer = loop.call_later(POLL_SECONDS, self._is_requested.set)
            await self._is_requested.wait()
            timer.cancel()
            self._is_requested.clear()
            waiters, self._next_read = self._next_read, None
            failure: ProtocolError | None = ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR)
            try:
                await self._read_to_end()
                failure = None
            except ProtocolError as error:
                failure = error
            except Exception:  # an error in the registry must not stop the broker
                logger.exception("topic '%s' cannot be followed", self._store.topic)
            finally:
                if waiters is not None:
                    waiters.set_result(failure)

    async def _read_to_end(self) -> None:
        """Replay all new records. A rebuilt state replaces `state` only once it is complete."""
        state, (log_id, offset) = self.state, self.position or (b"", 0)
        while True:
            response = await self._store.read(log_id, offset)
            if response.log_id != log_id:
                state = RegistryState()
            await for_each_in_slices(response.records, partial(self._replay, state))
            log_id, offset = response.log_id, response.next_offset
            if state is self.state or not response.has_more:
                self.state, self.position = state, (log_id, offset)
            if not response.has_more:
                return

    def _replay(self, state: RegistryState, record: SchemaRecord) -> None:
        reason = state.replay(record.offset, record.key, value_of(record))
        if reason is not None and state.skipped_count <= SKIPPED_KEPT_MAX:
            logger.warning(
                "the record at offset %d of topic '%s' is skipped: %s",
                *(record.offset, self._store.topic, reason),
            )
