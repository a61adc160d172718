"""The errors in a broker's link to the controller that callers must distinguish."""

from __future__ import annotations

from ottla.core.errors import ConfigError, ProtocolError


class RegistrationSuperseded(ConfigError):
    """The controller has dropped the registration of this incarnation (this run of the broker).

    The node stops the broker and starts a new incarnation within the same process.
    """


class ClientLeft(ProtocolError):
    """A command was not sent, because the client that requested it has disconnected.

    This error does not indicate a fault of the cluster.
    """
