"""The web process's copy of the schema registry's state, built by replaying the schemas topic.

The *web process* is the node's child process that serves the registry. It reads and appends the
topic's records through calls to the node. A *log id* identifies the topic's log. If it changes, as
when the topic is created again, the state is rebuilt from the start.
"""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Iterator, Sequence

from broker.http.site.messages import AppendSchemas, ReadSchemas, SchemaRecords
from broker.web.exchange import Exchange
from ottla.schemas.state import SKIPPED_KEPT_MAX, Record, RegistryState

logger = logging.getLogger(__name__)

SchemasLogPosition = tuple[bytes, int]
"""The id of a log, and the offset of its next record."""


class RegistryStateCopy:
    """The web process's copy of the registry's state.

    A thread reads `state` only while it holds `lock`, and makes no call to the node meanwhile.
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.state = RegistryState()
        self.position: SchemasLogPosition = (b"", 0)
        self._loading_state, self._loading_position = self.state, self.position
        """The state that is being loaded, and its position.

        This is normally `state` itself. After the log id has changed, it is a new state, which
        replaces `state` only when the new log has been read to its end.
        """
        self._load_lock = threading.Lock()

    @contextlib.contextmanager
    def unlocked(self) -> Iterator[None]:
        """Release the lock for slow work. The state may change meanwhile."""
        self.lock.release()
        try:
            yield
        finally:
            self.lock.acquire()

    def catch_up(self, node: Exchange) -> None:
        """Replay every write that was acknowledged before the request. Raises Problem."""
        if node.request.schemas_end != self.position:
            self._read_to_end(node)

    def _read_to_end(self, node: Exchange) -> None:
        end = node.request.schemas_end
        # Only one thread at a time loads a new log. Otherwise requests that arrive together would
        # each read the whole log.
        is_new_log = end is not None and end[0] != self.position[0]
        with self._load_lock if is_new_log else contextlib.nullcontext():
            while True:
                requested = self._loading_position
                if self._replay(requested, node.call(ReadSchemas(*requested))):
                    return

    def append(self, node: Exchange, at: SchemasLogPosition, records: Sequence[Record]) -> bool:
        """Append the records if the log ends at the position `at`, and return whether it did.

        If the log has grown, nothing is appended. The state is then brought up to date, so that the
        caller can compute its records again.
        """
        result = node.call(AppendSchemas(*at, [(key, value) for key, value in records]))
        if not self._replay(at, result) and not result.is_appended:
            self._read_to_end(node)
        return result.is_appended

    def _replay(self, requested: SchemasLogPosition, result: SchemaRecords) -> bool:
        """Replay the node's records.

        Returns whether the state is at least as new as the log was during the call.
        """
        with self.lock:
            state, (log_id, next_offset) = self._loading_state, self._loading_position
            if log_id != result.log_id:
                if log_id != requested[0]:
                    # Another thread has switched to a different log during this call. It is unknown
                    # which log is newer, so the caller reads again.
                    return False
                state, next_offset = RegistryState(), 0
            elif log_id == requested[0] and next_offset < requested[1]:
                return False
            for offset, key, value in result.records:
                if offset >= next_offset:
                    fault = state.replay(offset, key, value)
                    if fault and state.skipped_count <= SKIPPED_KEPT_MAX:
                        logger.warning("skipped the schema record at offset %d: %s", offset, fault)
            self._loading_state = state
            self._loading_position = (result.log_id, max(next_offset, result.next_offset))
            if state is self.state or not result.has_more:
                self.state, self.position = state, self._loading_position
        return not result.has_more
