"""Defines a *call*, an admin request that only Ottla has, and its wire form OttlaCall.

    request    name            ``/FAMILY/ACTION``
               validate_only   true if the call only reads, or only previews a change
               arguments       a JSON object in UTF-8
    response   error_code      with error_message
               is_unknown      with UNSUPPORTED_VERSION: the broker has no call of this name
               is_pending      with REQUEST_TIMED_OUT: the work continues, so repeat the call
               result          JSON in UTF-8

Both sides ignore JSON fields that they do not know. An argument that an older broker must not
ignore therefore needs a call with a new name.

A broker lists the request in ApiVersions only if the client's software name is `SOFTWARE_NAME`.
Other clients never see its key, because some proxies fail on an unknown key. A proxy that removes
the key makes the client use the old form (`ottla.protocol.extensions.archive_names`). The old form
wraps a call in one of Kafka's config requests. Support is deliberately not announced by a tagged
field or a feature flag: such a proxy would forward the announcement, and then reject the request.

A *right* is a permission that ACLs grant.
"""

from __future__ import annotations

from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from typing import Final

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Operation

SOFTWARE_NAME: Final = "ottla-python-calls"
PROBE: Final = ""
"""The name of a request that does nothing and needs no right. It tests whether calls reach the
broker.
"""


class Source(Enum):
    """The state that a call needs.

    It determines whether a broker still serves the call while the broker cannot confirm that it is
    a current member of its cluster.
    """

    CONTROLLER = auto()
    """The call relies on the controller. A broker with an authorizer fetches the latest rights
    first. This is the default.
    """
    METADATA = auto()
    """The call relies on the broker's metadata, if other nodes confirm it. It works without a
    controller.
    """
    BROKER = auto()
    """The call relies only on the broker itself. Even a broker that is cut off from its cluster
    serves the call.
    """


@dataclass(frozen=True)
class Call[ArgumentsT, ResultT]:
    """The declaration of one of Ottla's own calls: its name, its types and the rights that it
    needs.
    """

    name: str
    """The call's name, in the form ``/FAMILY/ACTION``."""
    arguments: type[ArgumentsT]
    """The type of the arguments: a dataclass whose fields all have defaults."""
    result: type[ResultT]
    """The type of the result: any type that `ottla.core.text.typed_json` supports."""
    right: Operation | None
    """The right on the cluster, which the broker checks before it parses the arguments.
    With None, every client that has logged in reaches the handler."""
    _: KW_ONLY
    changes: bool
    """Whether the call changes something. The audit log then records it, except for previews."""
    preview_right: Operation | None = None
    """The right on the cluster that replaces `right` for a request with `validate_only`."""
    other_rights: str = ""
    """The other rights that the handler checks, as text for the manual."""
    has_secrets: bool = False
    """Whether the arguments may contain secrets. The audit log then hides each argument that it
    does not know to be public.
    """
    subject: str = ""
    """The name of the argument that the audit log records as the resource.

    By default the log records the call's name.
    """
    reads_from: Source = Source.CONTROLLER
    arguments_bytes_max: int = 32_767

    @property
    def family(self) -> str:
        return self.name.split("/")[1]

    @property
    def action(self) -> str:
        return self.name.split("/")[2]

    def right_for(self, *, validate_only: bool) -> Operation | None:
        """Return the right on the cluster that a request needs, or None if it needs none."""
        return self.preview_right if validate_only and self.preview_right else self.right


@dataclass(frozen=True, slots=True)
class NoArguments:
    pass


class CallPendingError(ProtocolError):
    """The broker is still working on the call. Repeating the call waits for the same work."""

    def __init__(self, message: str | None) -> None:
        super().__init__(ErrorCode.REQUEST_TIMED_OUT, message)
