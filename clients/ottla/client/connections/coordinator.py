"""Keeps the connection to the coordinator of a group or a transactional id.

The client looks the coordinator up when it needs it, and again after the coordinator has moved.
"""

from __future__ import annotations

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Address, Connection
from ottla.client.errors import ConnectionLostError, check_code
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.find_coordinator_response import FindCoordinatorResponse

GROUP = 0
"""The key type of a group in FindCoordinator. TRANSACTION is that of a transactional id."""
TRANSACTION = 1
_KEY_TYPE_NAMES = {GROUP: "group", TRANSACTION: "transactional id"}

_COORDINATOR_MOVED_ERRORS = frozenset(
    {
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
    }
)


class GroupCoordinatorLink:
    """The connection to the coordinator of one group or transactional id.

    The link does not share the client's other connections, because a JoinGroup request can block a
    connection for a long time.
    """

    def __init__(self, cluster: Cluster, group_id: str, kind: int = GROUP) -> None:
        """Create a link. `kind` is GROUP, or TRANSACTION if `group_id` is a transactional id."""
        self.group_id = group_id
        # The name of the group or transactional id in error messages.
        self.subject = f"{_KEY_TYPE_NAMES[kind]} '{group_id}'"
        self._kind = kind
        self.node_id = -1
        self._cluster = cluster
        self._connection: Connection | None = None

    def ask[Response: Message](
        self,
        key: ApiKey,
        message: Message,
        response_type: type[Response],
        timeout_ms: int | None = None,
        *,
        version_max: int | None = None,
    ) -> Response:
        """Send a request to the coordinator, without retries. Raises ConnectionLostError, and the
        errors of looking up the coordinator."""
        try:
            connection = self.connection()
            return connection.request(
                key, message, response_type, timeout_ms, version_max=version_max
            )
        except ConnectionLostError:
            self.forget()
            raise

    def check(self, code: int, subject: str | None = None, message: str | None = None) -> None:
        """Raise the ProtocolError for `code`, unless the code is 0.

        The error is about `subject`, by default the group, and `message` is the broker's text. If
        the code means that the coordinator has moved, the next request looks the coordinator up
        again.
        """
        if code in _COORDINATOR_MOVED_ERRORS:
            self.forget()
            subject = None
        check_code(code, subject or self.subject, message)

    def connection(self) -> Connection:
        """Return the connection, after looking the coordinator up if none is open."""
        if self._connection is None or self._connection.closed:
            response = self._cluster.ask(
                ApiKey.FIND_COORDINATOR,
                FindCoordinatorRequest(key=self.group_id, key_type=self._kind),
                FindCoordinatorResponse,
            )
            check_code(response.error_code, self.subject, response.error_message)
            self._connection = self._cluster.open(Address(response.host, response.port))
            self.node_id = response.node_id
        return self._connection

    def forget(self) -> None:
        """Close the connection, so that the next request looks the coordinator up again."""
        if self._connection is not None:
            self._connection.close()
        self._connection = None
