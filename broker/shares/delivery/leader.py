"""Serves ShareFetch and ShareAcknowledge for the partitions that this broker leads (KIP-932).

A *share session* is the broker's record of the partitions from which one member fetches. A fetch
*locks* the records that it delivers, until the member acknowledges them or the lock expires.
"""

from __future__ import annotations

import asyncio
from functools import partial

from broker.shares.delivery.acknowledgements import parse_acknowledgements
from broker.shares.delivery.loaded import LoadedSharePartitions
from broker.shares.delivery.machine import not_locked_error
from broker.shares.delivery.poll import PendingFetch
from broker.shares.delivery.sessions import (
    CLOSE_SESSION_EPOCH,
    OPEN_SESSION_EPOCH,
    PartitionResult,
    PartitionResults,
    ShareRequest,
    ShareSession,
    ShareSessions,
)
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced


class ShareLeader:
    """Holds the share sessions of this broker, and serves their requests.

    A request advances its session and applies its acknowledgements at once, in request order. It
    then waits until they are stored, and only then fetches.
    """

    def __init__(self, partitions: LoadedSharePartitions, sessions_max: int) -> None:
        self.partitions = partitions
        self.sessions = ShareSessions(sessions_max)

    def serve(self, request: ShareRequest) -> asyncio.Future[PartitionResults]:
        """Serve a request. Cancel the returned future if nobody awaits the response.

        Raises the errors of the session.
        """
        is_fetch = request.budget is not None
        if request.session_epoch == OPEN_SESSION_EPOCH:
            if not is_fetch:
                raise ProtocolError(
                    ErrorCode.INVALID_SHARE_SESSION_EPOCH, "only ShareFetch opens a share session"
                )
            if any(request.partitions.values()):
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    "a request that opens a share session cannot acknowledge records",
                )
            if (displaced := self.sessions.displaced_by(request.member, request.owner)) is not None:
                self._close(displaced)
        session = self.sessions.advance(
            request.member,
            request.connection_id,
            request.session_epoch,
            request.partitions if is_fetch else (),
            request.forgotten,
            request.owner,
        )
        if session.interrupt is not None:
            session.interrupt()
        pending_request = _PendingRequest(self.partitions, session, request)
        pending_request.start()
        # `start` may have yielded to the event loop. If the connection closed meanwhile, the
        # session is already removed.
        is_closing = request.session_epoch == CLOSE_SESSION_EPOCH
        if is_closing and session in self.sessions:
            self._close(session)
        return pending_request.future

    def connection_lost(self, connection_id: str) -> None:
        for session in self.sessions.of_connection(connection_id):
            self._close(session)

    def _close(self, session: ShareSession) -> None:
        """End a session, and release the records that its member has locked."""
        if session.interrupt is not None:
            session.interrupt()
        self.sessions.remove(session)
        # The member may also have locks in partitions that it has removed from its session.
        for partition in self.partitions.by_group.get(session.member.group_id, {}).values():
            partition.release_all(session.member)


class _PendingRequest:
    """One request, until its results are complete."""

    def __init__(
        self, loaded: LoadedSharePartitions, session: ShareSession, request: ShareRequest
    ) -> None:
        self.future: asyncio.Future[PartitionResults] = asyncio.get_running_loop().create_future()
        self._loaded = loaded
        self._request = request
        self._results: PartitionResults = {}
        self._pending_writes = 1  # `start` counts as one, so that nothing continues before it ends
        self._poll: PendingFetch | None = None
        budget = request.budget
        if (
            budget is not None
            and not budget.is_spent
            and request.session_epoch != CLOSE_SESSION_EPOCH
        ):
            self._poll = PendingFetch(
                loaded, session, request, budget, self._results, self._on_fetched
            )
            session.interrupt = self._poll.finish
            self.future.add_done_callback(self._stop_fetching)

    def start(self) -> None:
        """Apply the acknowledgements. Once all of them are stored, fetch or respond."""
        for key, batches in paced(self._request.partitions.items()):
            if batches or self._request.budget is None:
                self._pending_writes += 1
                result = self._results[key] = PartitionResult()
                try:
                    self._acknowledge(key, result)
                except ProtocolError as error:
                    self._on_stored(result, error)
        self._count_down_pending_writes()

    def _acknowledge(self, key: SharePartitionKey, result: PartitionResult) -> None:
        request = self._request
        if request.check_topic is not None:
            request.check_topic(key.topic_id)
        if request.check_leader is not None:
            request.check_leader(key)
        ranges = parse_acknowledgements(request.partitions[key], has_renewals=request.has_renewals)
        partition = self._loaded.find(key)
        if not ranges:
            self._count_down_pending_writes()
        elif partition is None:
            raise not_locked_error(ranges[0].first_offset)
        else:
            partition.acknowledge(request.member, ranges, partial(self._on_stored, result))

    def _on_stored(self, result: PartitionResult, error: ProtocolError | None) -> None:
        result.acknowledge_error = error
        self._count_down_pending_writes()

    def _count_down_pending_writes(self) -> None:
        self._pending_writes -= 1
        self._fetch_or_respond()

    def _on_fetched(self) -> None:
        self._poll = None
        self._fetch_or_respond()

    def _fetch_or_respond(self) -> None:
        if self._pending_writes or self.future.done():
            return
        if self._poll is None:
            self.future.set_result(self._results)
        else:
            self._poll.start()

    def _stop_fetching(self, _: object) -> None:
        if self._poll is not None:
            self._poll.finish()
