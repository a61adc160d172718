"""Builds and reads the headers and the status of a gRPC call (gRPC over HTTP2, "Responses")."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias
from urllib.parse import quote, unquote

import grpc

Headers: TypeAlias = Sequence[tuple[str, str]]

CONTENT_TYPE: Final = "application/grpc"
_STATUS_DETAILS_CHARACTERS_MAX: Final = 1_024
_UNESCAPED_CHARACTERS: Final = "".join(map(chr, range(0x20, 0x7F))).replace("%", "")
_STATUS_CODES_BY_NUMBER: Final = {code.value[0]: code for code in grpc.StatusCode}


def request_headers(path: str, authority: str, *, tls: bool) -> Headers:
    return (
        (":method", "POST"),
        (":scheme", "https" if tls else "http"),
        (":path", path),
        (":authority", authority),
        ("te", "trailers"),
        ("content-type", CONTENT_TYPE),
    )


def response_headers() -> Headers:
    return ((":status", "200"), ("content-type", CONTENT_TYPE))


def trailers(code: grpc.StatusCode, details: str = "") -> Headers:
    """Return the trailers with the status. Long `details` are truncated to fit in a header."""
    number: int = code.value[0]
    if not details:
        return (("grpc-status", str(number)),)
    message = quote(details[:_STATUS_DETAILS_CHARACTERS_MAX], safe=_UNESCAPED_CHARACTERS)
    return (("grpc-status", str(number)), ("grpc-message", message))


def failure_reason(headers: Headers) -> str | None:
    """Return why the call failed, by its headers or trailers; None if they report no error."""
    fields = dict(headers)
    status = fields.get(":status", "200")
    if status != "200":
        return f"HTTP status {status}"
    number = fields.get("grpc-status", "0")
    if number == "0":
        return None
    message = unquote(fields.get("grpc-message", ""))
    if message:
        return message
    code = _STATUS_CODES_BY_NUMBER.get(int(number)) if number.isdecimal() else None
    return f"status {number}" if code is None else code.name
