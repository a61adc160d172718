"""A small blocking client of a schema registry's REST API, for the command line.

It follows no redirect, and calls `login` for credentials only after the registry has responded with
HTTP 401.
"""

from __future__ import annotations

import base64
import http.client
import json
import ssl
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote, unquote, urlencode, urlsplit

from ottla.core.errors import ConfigError, OttlaError
from ottla.schemas.delegation import parse_codec
from ottla.schemas.encoder import Encoder
from ottla.schemas.formats import REFERENCES_MAX, InvalidSchema
from ottla.schemas.state import full_name

RESPONSE_BYTES_MAX: Final = 256 * 1024 * 1024
PAGE_SCHEMAS: Final = 1_000
"""The number of schemas requested in one page."""
PAGES_MAX: Final = 1_000
SUBJECT_NOT_FOUND: Final = 40401
_MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"


class RegistryError(OttlaError):
    """A request to the schema registry failed.

    `status` is the HTTP status, and `code` is the registry's error code. Both are 0 if there was no
    response.
    """

    def __init__(self, text: str, status: int = 0, code: int = 0) -> None:
        super().__init__(text)
        self.status = status
        self.code = code


@dataclass(frozen=True, slots=True)
class Registered:
    """One version of a subject."""

    subject: str
    version: int
    id: int
    kind: str
    text: str
    references: tuple[tuple[str, str, int], ...]
    """The name, subject and version of each reference."""
    fields: Mapping[str, Any]
    """The registry's response."""


def basic(user: str, password: str) -> str:
    """Return the value of the Authorization header for a user and a password."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class RegistryClient:
    """A blocking client of a schema registry.

    `url` may contain a user and a password. Otherwise `login` returns the Authorization header.
    """

    def __init__(
        self,
        url: str,
        login: Callable[[], str | None] = lambda: None,
        tls: ssl.SSLContext | None = None,
        timeout_seconds: float = 30.0,
    ) -> None:
        try:
            parts = urlsplit(url.strip())
            self._port = parts.port
            if parts.scheme not in ("http", "https") or not parts.hostname:
                raise ValueError
        except ValueError:
            raise ConfigError(
                "write the address of the schema registry as http://HOST:PORT or https://HOST:PORT"
            ) from None
        self._host, self._base_path = parts.hostname, parts.path.rstrip("/")
        self.url = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{self._base_path}"
        """The registry's URL, without the user and the password."""
        self._tls = (tls or ssl.create_default_context()) if parts.scheme == "https" else None
        self._timeout_seconds = timeout_seconds
        self._login = login
        self._authorization: str | None = None
        if parts.username is not None:
            self._authorization = basic(unquote(parts.username), unquote(parts.password or ""))

    def version(self, subject: str, version: int | None = None) -> Registered:
        """Return one version of a subject, by default the latest."""
        return self._parse_registered(
            self.call("GET", "subjects", subject, "versions", version or "latest")
        )

    def encoder(self, subject: str, version: int | None = None) -> Encoder:
        registered = self.version(subject, version)
        try:
            schema = parse_codec(registered.kind, registered.text, self.referenced(registered))
        except InvalidSchema as error:
            raise ConfigError(
                f"the schema of subject '{subject}' cannot be used: {error}"
            ) from None
        return Encoder(subject, registered.version, registered.id, schema)

    def alias_target(self, subject: str) -> str | None:
        """Return the subject of which `subject` is an alias, or None if it is not an alias."""
        try:
            name = self.object("GET", "config", subject).get("alias")
        except RegistryError as error:
            if error.status == 404:
                return None
            if error.status != 403:
                raise
            # Another registry may deny access to its configs. Use the subject of the latest version
            # instead.
            name = self.version(subject).subject
        target = full_name(str(name or subject), subject)
        return None if target == full_name(subject, "") else target

    def by_id(self, schema: int | str) -> dict[str, Any]:
        """Return the schema with this id or GUID."""
        return self.object("GET", "schemas", "ids" if isinstance(schema, int) else "guids", schema)

    def schemas(self, **query: object) -> Iterator[Registered]:
        """Yield the versions that the user may see."""
        seen: set[tuple[str, int]] = set()
        for _ in range(PAGES_MAX):
            page = self.call("GET", "schemas", offset=len(seen), limit=PAGE_SCHEMAS, **query)
            if not isinstance(page, list):
                raise self._not_a_registry_error()
            # Karapace ignores the offset, and returns everything each time.
            new = [
                schema
                for schema in map(self._parse_registered, page)
                if (schema.subject, schema.version) not in seen
            ]
            seen.update((schema.subject, schema.version) for schema in new)
            yield from new
            if not new or len(page) != PAGE_SCHEMAS:
                return

    def referenced(self, schema: Registered) -> dict[str, str]:
        """Return the texts of all direct and indirect references, for `formats.parse`."""
        texts: dict[str, str] = {}
        seen_names: set[str] = set()

        def add(referrer: Registered) -> None:
            for name, subject, version in referrer.references:
                if name not in seen_names and len(seen_names) <= REFERENCES_MAX:
                    seen_names.add(name)
                    add(registered := self.version(full_name(subject, referrer.subject), version))
                    texts[name] = registered.text

        add(schema)
        return texts

    def object(
        self, method: str, *path: str | int, body: Any = None, **query: Any
    ) -> dict[str, Any]:
        """Send a request as `call` does, and return the response, which must be a JSON object."""
        response = self.call(method, *path, body=body, **query)
        if not isinstance(response, dict):
            raise self._not_a_registry_error()
        return response

    def call(self, method: str, *path: str | int, body: Any = None, **query: Any) -> Any:
        """Send a request, and return the JSON of its response.

        Options that are None or False are left out.
        """
        options = {
            name: "true" if value is True else value
            for name, value in query.items()
            if value is not None and value is not False
        }
        segments = (quote(str(segment), safe="", errors="surrogateescape") for segment in path)
        target = "/".join((quote(self._base_path, safe="/%"), *segments))
        target += "?" + urlencode(options) if options else ""
        data = None if body is None else json.dumps(body).encode()
        status, content = self._send(method, target, data)
        if status == 401 and self._authorization is None and (login := self._login()):
            self._authorization = login
            status, content = self._send(method, target, data)
        if status == 401:
            problem = "refuses your login" if self._authorization else "needs a login; add --user"
            raise RegistryError(f"the schema registry at {self.url} {problem}", status)
        try:
            response = json.loads(content)
        except ValueError, RecursionError:
            raise self._not_a_registry_error(status) from None
        if status == 200:
            return response
        match response:
            case {"error_code": int(code), "message": str(message)}:
                # The message quotes names that users chose. Escape newlines, so that such a name
                # cannot forge a line of output.
                raise RegistryError(message.replace("\n", "\\n"), status, code)
            case {"detail": str(detail)} if status != 404:
                raise RegistryError(detail, status)
        raise self._not_a_registry_error(status)

    def _send(self, method: str, target: str, data: bytes | None) -> tuple[int, bytes]:
        headers = {"Accept": _MEDIA_TYPE, "Content-Type": _MEDIA_TYPE}
        if self._authorization is not None:
            headers["Authorization"] = self._authorization
        address, seconds = (self._host, self._port), self._timeout_seconds
        try:
            connection = (
                http.client.HTTPConnection(*address, timeout=seconds)
                if self._tls is None
                else http.client.HTTPSConnection(*address, timeout=seconds, context=self._tls)
            )
            try:
                connection.request(method, target, data, headers)
                response = connection.getresponse()
                return response.status, response.read(RESPONSE_BYTES_MAX)
            finally:
                connection.close()
        except (OSError, http.client.HTTPException, UnicodeError) as error:
            reason = getattr(error, "strerror", None) or error
            raise RegistryError(
                f"cannot reach the schema registry at {self.url}: {reason}"
            ) from None

    def _parse_registered(self, fields: Any) -> Registered:
        try:
            references = tuple(
                (str(reference["name"]), str(reference["subject"]), int(reference["version"]))
                for reference in fields.get("references") or ()
            )
            subject_version_id = str(fields["subject"]), int(fields["version"]), int(fields["id"])
            kind = str(fields.get("schemaType") or "AVRO")
            return Registered(*subject_version_id, kind, str(fields["schema"]), references, fields)
        except AttributeError, KeyError, TypeError, ValueError:
            raise self._not_a_registry_error() from None

    def _not_a_registry_error(self, status: int = 200) -> RegistryError:
        return RegistryError(
            f"{self.url} does not respond like a schema registry (HTTP status {status}); "
            "check the address",
            status,
        )
