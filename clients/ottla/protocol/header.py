"""The headers of requests and responses. The module `api` selects their versions.

They are generated like every other message. Request headers have versions 1 and 2, and response
headers have versions 0 and 1.
"""

from __future__ import annotations

from ottla.protocol.messages.request_header import RequestHeader
from ottla.protocol.messages.response_header import ResponseHeader

__all__ = ["RequestHeader", "ResponseHeader"]
