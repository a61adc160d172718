"""The schema registry's errors, with Confluent's error codes.

Some clients match the first words of a message, so those words must not change.
"""

from __future__ import annotations

from enum import IntEnum

from ottla.schemas.formats import MissingLibrary, Undecided


class Code(IntEnum):
    """The registry's error codes. The first three digits are the HTTP status."""

    BAD_REQUEST = 400
    NOT_FOUND = 404
    METHOD_NOT_ALLOWED = 405
    INCOMPATIBLE = 409
    UNPROCESSABLE = 422
    UNAVAILABLE = 503
    FORBIDDEN = 40301
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    NO_SUBJECT_CONFIG = 40408
    NO_SUBJECT_MODE = 40409
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCE_EXISTS = 42206
    INVALID_SUBJECT = 42208
    SCHEMA_TOO_LARGE = 42209


class RegistryError(Exception):
    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = int(str(code.value)[:3])


def subject_not_found(subject: str) -> RegistryError:
    return RegistryError(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


INCONCLUSIVE_ERRORS = (Undecided, MissingLibrary)
"""The errors that mean that the broker could not check a schema, which may still be valid."""


def invalid_schema_error(reason: object, hint: str = "") -> RegistryError:
    if isinstance(reason, INCONCLUSIVE_ERRORS):
        return RegistryError(Code.UNAVAILABLE, f"The schema was not checked; try again: {reason}")
    return RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {reason}{hint}")


def unsupported_feature_error(what: str, remedy: str = "leave it out") -> RegistryError:
    return RegistryError(Code.UNPROCESSABLE, f"This registry does not support {what}; {remedy}.")
