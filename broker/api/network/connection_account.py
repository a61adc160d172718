"""The memory that one connection reserves in the accounts of its node (accounts.py).

An *account* counts the bytes of requests in flight against a limit, for the node and for each user
or address. A *large frame* is a request that does not fit a pooled receive buffer, so its memory is
reserved before its own buffer is allocated. A *guest* is a client that has not authenticated yet,
and guests have separate accounts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from broker.api.handlers.spec import CloseConnection
from broker.api.network.accounts import OwnerInFlightBudget
from broker.api.network.framing import API_KEY_STRUCT, FrameBuffer
from broker.api.network.host import ConnectionServer
from broker.api.network.login import SaslLogin
from broker.api.security.session import Session
from ottla.protocol.api import ApiKey
from storage.process.memory import MIB, UNLIMITED, budget

_PRODUCE_API_KEY_BYTES: Final = API_KEY_STRUCT.pack(ApiKey.PRODUCE)
_DECODED_SIZE_FACTOR: Final = 32
_DECODED_BYTES_MAX: Final = 32 * MIB
"""The most memory that is reserved for the decoded objects of one request, in addition to its
frame. Except for Produce, the Python objects of a request and its response are larger than the
frame.
"""


class ConnectionMemoryReservation:
    """Owns the reservation for a connection's large frame, and its wait for the node's capacity.

    After such a wait, `resume` is called in a later iteration of the event loop.
    """

    __slots__ = (
        "_frames",
        "_host",
        "_is_waiting",
        "_large_frame_account",
        "_login",
        "_loop",
        "_resume",
        "_session",
        "large_frame_bytes",
        "owner",
    )

    def __init__(
        self,
        host: ConnectionServer,
        session: Session,
        frames: FrameBuffer,
        login: SaslLogin | None,
        resume: Callable[[], None],
    ) -> None:
        self._host = host
        self._session = session
        self._frames = frames
        self._login = login
        self._resume = resume
        self._loop = asyncio.get_running_loop()
        self._is_waiting = False
        self.owner = host.account.of("")
        """The account of the client's user or address, once the client is known."""
        self.large_frame_bytes = 0
        """The bytes that are reserved in `_large_frame_account` for the frame in progress."""
        self._large_frame_account = self.owner

    def assign(self, owner: str) -> None:
        """Count further requests for this user or address."""
        self.owner = self._host.account.of(owner)

    def adjust_reservation(self, transport: asyncio.Transport | None) -> bool:
        """Reserve memory for the rest of the frame in progress, or release what is not needed.

        Returns False if the node has no capacity yet.
        """
        frames = self._frames
        if frames.pending_bytes:
            self.request_socket_buffers(transport)
        buffer_bytes = frames.required_buffer_bytes()
        if buffer_bytes:
            is_guest = self._login is not None and self._login.is_guest
            account = self._host.guests.of(self._session.host) if is_guest else self.owner
            # `budget` is the node's memory budget. If it has a limit, the decoded objects count
            # too.
            is_unlimited = budget.limit_bytes == UNLIMITED
            reserved_bytes = (
                buffer_bytes
                if is_unlimited
                else self._memory_for_current_frame(buffer_bytes, is_guest=is_guest)
            )
            if not account.try_reserve_bytes(reserved_bytes):
                self.wait_for_capacity(account)
                return False
            self.large_frame_bytes, self._large_frame_account = reserved_bytes, account
            frames.grow(buffer_bytes)
        elif frames.compact():
            self._release_large_frame_bytes()
        return True

    def discard_frames(self) -> None:
        """Discard all received bytes, and release their reservation."""
        self._frames.release(is_borrowed=self._session.busy is not None)
        self._release_large_frame_bytes()

    def request_socket_buffers(self, transport: asyncio.Transport | None) -> None:
        """Ask for large buffers in the kernel, unless the client is a guest."""
        if transport is not None and (self._login is None or not self._login.is_guest):
            self._host.socket_buffers.request_large_buffers(transport)

    def wait_for_capacity(self, account: OwnerInFlightBudget) -> None:
        """Have `resume` called once `account` may have capacity again."""
        if not self._is_waiting:
            self._is_waiting = True
            account.call_when_capacity(self._on_capacity)

    def _on_capacity(self) -> None:
        # Serve in a later turn of the loop, since the connection that freed capacity is still
        # working.
        self._is_waiting = False
        self._loop.call_soon(self._resume)

    def _memory_for_current_frame(self, frame_bytes: int, *, is_guest: bool) -> int:
        """Return the bytes that the frame in progress will occupy.

        Raises CloseConnection if too little memory is free.
        """
        if budget.cap_by_free_memory(frame_bytes) < frame_bytes:
            raise CloseConnection("the broker has too little free memory for so large a request")
        if is_guest or self._frames.starts_with(_PRODUCE_API_KEY_BYTES):
            return frame_bytes
        return frame_bytes + min(frame_bytes * _DECODED_SIZE_FACTOR, _DECODED_BYTES_MAX)

    def _release_large_frame_bytes(self) -> None:
        if self.large_frame_bytes:
            count, self.large_frame_bytes = self.large_frame_bytes, 0
            self._large_frame_account.release_bytes(count)
