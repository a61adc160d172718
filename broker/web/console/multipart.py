"""Parses a form that a browser sends as multipart/form-data (RFC 7578). Pure.

A form with a long text uses this encoding, because percent-encoding can triple the text's size.

    --BOUNDARY CRLF
    Content-Disposition: form-data; name="NAME" CRLF
    CRLF
    TEXT CRLF                                           once for each field
    --BOUNDARY--
"""

from __future__ import annotations

import re
from typing import Final

from broker.http.site.problems import Problem

_CONTENT_TYPE: Final = re.compile(r'multipart/form-data; ?boundary="?([!#-~]{1,70})"?', re.I)
_FIELD_HEAD: Final = re.compile(
    rb'\r\nContent-Disposition: form-data; name="([\w-]{1,100})"\r\n\r\n', re.I
)


def parse_multipart(content_type: str, body: bytes, fields_max: int) -> dict[str, str] | None:
    """Return the form's text fields. Returns None if the form has another content type.

    Raises Problem 400 if the body is incomplete, has a file, or has too many fields.
    """
    if (match := _CONTENT_TYPE.fullmatch(content_type)) is None:
        return None
    malformed = Problem(400, f"the request is not a whole form of up to {fields_max} text fields")
    preamble, *parts = (b"\r\n" + body).split(b"\r\n--" + match[1].encode(), fields_max + 1)
    if preamble or parts.pop().rstrip() != b"--":
        raise malformed
    form = {}
    for part in parts:
        if (head := _FIELD_HEAD.match(part)) is None:
            raise malformed
        form[head[1].decode()] = part[head.end() :].decode(errors="replace")
    return form
