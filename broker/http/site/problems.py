"""`Problem`, the exception for a failed HTTP request, and the HTTP status of each Kafka error.

The name and the JSON body follow RFC 9457 (Problem Details). Status 400 means that a request
violates the OpenAPI document. Status 422 means that it is well formed but cannot be carried out.
"""

from __future__ import annotations

import html
import json
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

from ottla.client.errors import ConnectionLostError, DeadlineError, NoClusterError, sentence
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.text.positions import UnknownPartitionError

PROBLEM_JSON_MEDIA_TYPE: Final = "application/problem+json"
DETAIL_CHARACTERS_MAX: Final = 1_000

_STATUS_BY_ERROR_CODE: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: 404,
    ErrorCode.UNKNOWN_TOPIC_ID: 404,
    ErrorCode.GROUP_ID_NOT_FOUND: 404,
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: 404,
    ErrorCode.RESOURCE_NOT_FOUND: 404,
    ErrorCode.TOPIC_ALREADY_EXISTS: 409,
    ErrorCode.NON_EMPTY_GROUP: 409,
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: 409,
    ErrorCode.UNKNOWN_MEMBER_ID: 409,
    ErrorCode.STALE_MEMBER_EPOCH: 409,
    ErrorCode.FENCED_MEMBER_EPOCH: 409,
    ErrorCode.GROUP_MAX_SIZE_REACHED: 409,
    ErrorCode.MESSAGE_TOO_LARGE: 413,
    ErrorCode.RECORD_LIST_TOO_LARGE: 413,
    ErrorCode.THROTTLING_QUOTA_EXCEEDED: 429,
    ErrorCode.UNKNOWN_SERVER_ERROR: 500,
}

EXPECTED_ERRORS: Final = (OttlaError, TimeoutError)
"""The exceptions that `problem_from_exception` accepts."""


class Problem(OttlaError):
    """A failed request. `detail` is a sentence for people, and `code` is Kafka's error name, if
    any.
    """

    def __init__(
        self,
        status: int,
        detail: str,
        code: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        if len(detail) > DETAIL_CHARACTERS_MAX:
            detail = detail[:DETAIL_CHARACTERS_MAX] + "…"
        detail = detail.encode(errors="backslashreplace").decode()
        super().__init__(detail)
        self.status = status
        self.detail = detail
        self.code = code
        self.headers = {"retry-after": "1"} if status in (429, 503) else {}
        self.headers |= headers or {}

    @property
    def title(self) -> str:
        """The heading of an error page for a browser."""
        return "The form is too large" if self.status == 413 else HTTPStatus(self.status).phrase

    def page(self, console_path: str) -> bytes:
        """Return an HTML error page for a browser.

        It uses no template, so the node can send it even if its web process is not running.
        """
        title, console = self.title, html.escape(console_path)
        return (
            '<!doctype html>\n<html lang="en">\n<meta charset="utf-8">\n'
            '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
            f"<title>{title} · Ottla</title>\n"
            f'<link rel="stylesheet" href="{console}/static/console.css">\n'
            f"<main>\n<h1>{title}</h1>\n<p>{html.escape(self.detail)}</p>\n"
            f'<p><a href="{console}/">Open the console again</a></p>\n</main>\n</html>\n'
        ).encode()

    def json(self) -> bytes:
        """Return the body of the response, as one line of JSON."""
        title = HTTPStatus(self.status).phrase
        fields = {"title": title, "status": self.status, "detail": self.detail}
        fields |= {"code": self.code} if self.code else {}
        return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def problem_from_exception(error: Exception) -> Problem:
    match error:
        case Problem():
            return error
        case ProtocolError():
            status = _STATUS_BY_ERROR_CODE.get(error.code, 503 if error.retriable else 422)
            if error.code.name.endswith("_AUTHORIZATION_FAILED"):
                status = 403
            return Problem(status, sentence(error), error.code.name)
        case UnknownPartitionError():
            return Problem(404, sentence(error))
        case TimeoutError():
            return Problem(503, "the cluster did not respond in time; try again")
        case DeadlineError() | ConnectionLostError() | NoClusterError():
            return Problem(503, sentence(error))
    return Problem(422, sentence(error))
