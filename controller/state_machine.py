"""Applies the commands of the metadata log, and passes the changes to the event loop.

A *command* is a request to change the metadata. To *decide* it is to compute its result and the
records that change the state. The Raft quorum applies committed commands on its own thread, to a
state that nothing else uses. The changes are sent in order to the event loop, where `MetadataImage`
applies them too. Both share the records, which are immutable. A command that cannot be read or
decided changes nothing and raises nothing. There is one exception: if a later release has raised
`metadata.version` to a level that this release does not support, `apply` and `restore` raise
ConfigError. The node then stops before it decides anything wrongly.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from threading import Lock
from typing import Final

from google.protobuf.message import DecodeError as ProtobufError

from controller.decisions.commands import decide
from controller.decisions.decision import Decision, error_result
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.mirror_state import MirrorSourceCredentials
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, Record
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from storage.process.interpreter import short_gil_switch_interval
from storage.process.slicing import no_pauses

logger = logging.getLogger(__name__)

EVENTS_PER_LOOP_ITERATION: Final = 50


@dataclass(frozen=True, slots=True)
class CommandApplied:
    """The command at `index` was applied. Without records, it changed nothing."""

    index: int
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class SnapshotRestored:
    """A snapshot replaced the state. The last change in it was at `offset`."""

    offset: int
    records: tuple[Record, ...]


Event = CommandApplied | SnapshotRestored


class EventBridge:
    """Carries events from the quorum's thread to a receiver on the event loop, in order.

    Many events share one wake-up of the loop. After the loop has closed they are dropped.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._lock = Lock()
        self._events: deque[Event] = deque()
        self._scheduled = False
        self._receiver: Callable[[Event], None] | None = None

    def connect(self, receiver: Callable[[Event], None]) -> None:
        """Set the receiver. Call this once, on the loop. The receiver immediately gets the events
        that were sent before.
        """
        self._receiver = receiver
        self._drain()

    def send(self, event: Event) -> None:
        """Send an event to the receiver. Any thread may call this."""
        with self._lock:
            self._events.append(event)
            if self._scheduled:
                return
            self._scheduled = True
        try:
            self._loop.call_soon_threadsafe(self._drain)
        except RuntimeError:
            logger.debug("the event loop is closed; a change of the metadata is dropped")

    def _drain(self) -> None:
        if self._receiver is None:
            with self._lock:
                self._scheduled = False
            return
        for _ in range(EVENTS_PER_LOOP_ITERATION):
            with self._lock:
                if not self._events:
                    self._scheduled = False
                    return
                event = self._events.popleft()
            self._receiver(event)
        self._loop.call_soon(self._drain)


class MetadataStateMachine:
    """The StateMachine of the metadata log. All methods are called on the quorum's thread.
    `crossing` carries the changes to the event loop. If it is None, they are not passed on.
    """

    def __init__(self, crossing: EventBridge | None = None) -> None:
        self._event_bridge = crossing
        self._state = ClusterState()
        self._offset = 0
        # The Raft log must be purged up to this index, because it contains a discarded secret.
        self.purge_index = 0

    # Inside this call, the helpers that pause long loops for other tasks must not pause.
    @no_pauses
    def apply(self, index: int, term: int, command: bytes) -> bytes:
        """Decide `command` and apply its records. Returns the encoded Result."""
        old_secrets, command_secrets = self._mirror_link_secrets(), set[str]()
        with short_gil_switch_interval():
            decision = self._decide(index, command, command_secrets)
            for record in decision.records:
                self._state.replay(record)
        new_secrets = self._mirror_link_secrets()
        # The command contains a mirror's secret that the state does not keep, for example because
        # the command was refused. The Raft log stores it anyway, so the log must be purged up to
        # and including this command.
        if command_secrets - new_secrets:
            self.purge_index = index
        elif old_secrets - new_secrets:
            self.purge_index = index - 1
        self._check_level()
        if decision.records:
            self._offset = index
        if self._event_bridge is not None:
            self._event_bridge.send(CommandApplied(index, tuple(decision.records)))
        return decision.result.SerializeToString()

    def _mirror_link_secrets(self) -> set[str]:
        """Return the passwords, tokens and keys of all mirror links, which copy topics from other
        clusters.
        """
        links = self._state.mirror_links.values()
        return {secret for link in links for secret in _secrets_of(link.security)}

    def _decide(self, index: int, command: bytes, secrets: set[str]) -> Decision:
        """Decide an encoded command, and add the secrets that it contains to `secrets`."""
        try:
            message = pb.Command.FromString(command)
            secrets |= _secrets_of(message.change_mirror.link.security)
            return decide(self._state, index, message)
        except ProtobufError as error:
            logger.error("the command at %d of the metadata log is unreadable: %s", index, error)
            fault = ProtocolError(ErrorCode.INVALID_REQUEST, "the command is unreadable")
        except Exception:
            # `apply` may not raise (`StateMachine.apply`), so the caller gets an error result. The
            # decision has changed nothing yet, and fails in the same way on every controller.
            logger.exception("the command at %d of the metadata log failed", index)
            fault = ProtocolError(
                ErrorCode.UNKNOWN_SERVER_ERROR, "the controller failed; see its log"
            )
        return Decision(error_result(fault))

    @property
    def level(self) -> int:
        """The cluster's `metadata.version`. Any thread may read it."""
        return finalized_level(self._state)

    def _check_level(self) -> None:
        if (fault := THIS_RELEASE.level_support_fault(self.level)) is not None:
            raise ConfigError(fault)

    @short_gil_switch_interval()
    def snapshot(self) -> bytes:
        return encode_snapshot(self._state, self._offset)

    @short_gil_switch_interval()
    def restore(self, data: bytes) -> None:
        """Replace the state with a snapshot. Raises DecodeError if `data` does not come from
        `snapshot`.
        """
        self._state, self._offset = decode_snapshot(data)
        self._check_level()
        if self._event_bridge is not None:
            self._event_bridge.send(SnapshotRestored(self._offset, tuple(self._state.to_records())))


def _secrets_of(security: MirrorSourceCredentials | pb.MirrorSecurity) -> set[str]:
    return {security.password, security.token, security.key_pem} - {""}
