"""The errors in a broker's link to the controller that callers must distinguish."""

from __future__ import annotations

from ottla.core.errors import ConfigError, ProtocolError


class Superseded(ConfigError):
    """The controller does not have the registration of this incarnation any more.

    The broker ends the incarnation, but not its process.
    """


class ClientLeft(ProtocolError):
    """The broker drops a command whose client has left. That is no fault of the cluster."""
