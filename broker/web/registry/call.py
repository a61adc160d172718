"""The argument (`RegistryRequest`) and the result (`HandlerResult`) of a schema registry handler.

The registry's state is stored as records in the schemas topic. A handler changes the registry by
returning records for app.py to append.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from broker.web.registry.errors import (
    Code,
    RegistryError,
    subject_not_found,
    unsupported_feature_error,
)
from broker.web.registry.parsing import Parser
from ottla.core.security.acls import Operation
from ottla.schemas.state import ID_MAX, Record, RegistryState, Version

BODY_NESTING_MAX: Final = 32
"""The most levels of objects and arrays in a body. Only `metadata` and `ruleSet` can nest deeply.
"""


class HandlerResult(NamedTuple):
    """A handler's result: a response, and the records that must be appended before it is sent.

    A response that is `bytes` is sent unchanged.
    """

    response: Any
    records: Sequence[Record] = ()


class RightsChecker(Protocol):
    """Checks the user's rights. The registry's state may change during each method."""

    def permitted(self, operation: Operation, subjects: Sequence[str]) -> list[str]: ...

    def require(self, operation: Operation, subject: str | None) -> None:
        """Raise an error unless the user has the right. A `subject` of None means the cluster."""
        ...


@dataclass(frozen=True, slots=True)
class RegistryRequest:
    """The request and the state that a handler receives.

    A handler changes nothing. If another write reaches the schemas topic before the handler's
    records do, the handler is called again with the newer state.
    """

    state: RegistryState
    rights: RightsChecker
    parser: Parser
    unlocked: Callable[[], AbstractContextManager[object]]
    """Releases the state's lock around slow work. That work must not use `state`."""
    path: Mapping[str, str]
    query: Mapping[str, list[str]]
    data: bytes
    """The request's body, not yet decoded."""
    timestamp_ms: int

    def subject(self, operation: Operation) -> str:
        """Return the subject in the path, or its target if it is an alias.

        Raises an error unless the user has the right `operation` on that subject.
        """
        name = self.path["subject"]
        name = self.state.alias_target(name) or name
        self.rights.require(operation, name)
        return name

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions, with the soft-deleted ones if `deleted`. Raises if none."""
        if subject_versions := self.state.versions(subject, deleted=deleted):
            return subject_versions
        raise subject_not_found(subject)

    def version_number(self) -> int:
        """Return the version number in the path, or -1 for the latest version."""
        text = self.path["version"]
        if text.lower() in ("latest", "-1"):
            return -1
        if number := parse_bounded_number(text):
            return number
        raise RegistryError(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. "
            f'Use a number from 1 to {ID_MAX}, or "latest".',
        )

    def version(self, subject: str, *, deleted: bool = False) -> Version:
        """Return the version that the path names."""
        number = self.version_number()
        versions = self.versions(subject, deleted=deleted)
        version = versions[-1] if number == -1 else self.state.version(subject, number)
        if version is None or (version.deleted and not deleted):
            raise RegistryError(Code.VERSION_NOT_FOUND, f"Version {number} not found.")
        return version

    def text(self, name: str) -> str:
        """Return a parameter of the query, or "" if it is absent."""
        return self.query.get(name, [""])[0]

    def query_flag(self, name: str) -> bool:
        """Return a boolean parameter of the query. An absent one is false."""
        text = self.text(name).lower()
        # Some clients send an unset option as their language's null value, such as "None".
        if text not in ("true", "false", "", "none", "null", "undefined"):
            raise RegistryError(Code.BAD_REQUEST, f"{name} must be true or false")
        return text == "true"

    def refuse(self, *parameters: str) -> None:
        """Raise an error if the query has one of these parameters of Confluent's API."""
        for name in parameters:
            if self.text(name):
                raise unsupported_feature_error(f"the parameter '{name}'")

    def page[T](self, items: list[T]) -> list[T]:
        """Apply the query's `offset` and `limit`. A negative limit means no limit."""
        try:
            offset, limit = int(self.text("offset") or 0), int(self.text("limit") or -1)
        except ValueError:
            raise RegistryError(Code.BAD_REQUEST, "offset and limit must be numbers") from None
        return items[max(offset, 0) :][: limit if limit >= 0 else None]

    def body[T](self, kind: type[T]) -> T:
        """Decode the body as JSON, regardless of its Content-Type."""
        data = self.data.removeprefix(b"\xef\xbb\xbf")
        if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
            raise RegistryError(Code.BAD_REQUEST, "The body is UTF-16; save it as UTF-8.")
        try:
            body = msgspec.json.decode(data or b"null")
            # Descend one level at a time, to reject a body that is nested too deeply.
            level = [body]
            for _ in range(BODY_NESTING_MAX):
                level = [
                    inner
                    for value in level
                    if isinstance(value, dict | list)
                    for inner in (value.values() if isinstance(value, dict) else value)
                ]
                if not level:
                    return msgspec.convert(body, kind, strict=False)
            raise RecursionError
        except msgspec.ValidationError as error:
            advice = "; send the schema as a JSON string" * str(error).endswith("`$.schema`")
            message = f"The body is not valid: {error}{advice}"
            raise RegistryError(Code.UNPROCESSABLE, message) from None
        except RecursionError:
            message = f"The body has more than {BODY_NESTING_MAX} levels."
            raise RegistryError(Code.UNPROCESSABLE, message) from None
        except (msgspec.DecodeError, ValueError) as error:
            raise RegistryError(Code.BAD_REQUEST, f"The body is not JSON: {error}") from None


def parse_bounded_number(text: str) -> int | None:
    """Parse a number from 0 to ID_MAX. Returns None for any other text."""
    is_number = text.isascii() and text.isdigit() and len(text) <= 10
    return int(text) if is_number and int(text) <= ID_MAX else None
