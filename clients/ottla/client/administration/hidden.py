"""Asks a broker whether a list omits entries that the user is not authorized to see.

`ottla.protocol.extensions.hidden` defines the request. Apache Kafka and earlier releases of Ottla
do not support it. With such a broker, `ask_whether_hidden` returns None and the other functions
return False.
"""

from __future__ import annotations

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.lookups import HiddenQuestion
from ottla.protocol.extensions.hidden import Listing

_UNKNOWN_RESOURCE_ERRORS = (ErrorCode.INVALID_REQUEST, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""The errors with which a broker rejects the question itself."""


def has_hidden_topics(cluster: Cluster) -> bool:
    """Return whether the cluster has topics that the user may not describe.

    The check itself needs the Describe permission on the cluster. Without it, the result is False.
    """
    return cluster.retry("checking rights", lambda: hides(cluster.control(), Listing.TOPICS))


def has_hidden_offsets(cluster: Cluster, group_id: str, *, is_share: bool) -> bool:
    """Return whether a group has offsets in topics that the user may not describe."""
    listing = Listing.SHARE_OFFSETS if is_share else Listing.OFFSETS
    link = GroupCoordinatorLink(cluster, group_id)

    def attempt() -> bool:
        try:
            return hides(link.connection(), listing, group_id)
        finally:
            link.forget()

    return cluster.retry("checking rights", attempt)


def hides(connection: Connection, listing: Listing, subject: str = "") -> bool:
    """Return whether a broker omits entries of a list for this user. This does not retry."""
    return bool(ask_whether_hidden(connection, listing, subject))


def ask_whether_hidden(connection: Connection, listing: Listing, subject: str = "") -> bool | None:
    """Return whether a broker omits entries of a list for this user.

    Returns None if the broker does not support the request or rejects it.
    """
    question = HiddenQuestion(str(listing), subject)
    try:
        return send_call(connection, table.HIDDEN_CHECK, question, subject=f"the list of {listing}")
    except UnsupportedApiError:
        return None
    except ProtocolError as error:
        if error.code not in _UNKNOWN_RESOURCE_ERRORS:
            raise
        return None
