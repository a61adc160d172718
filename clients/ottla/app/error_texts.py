"""Describes errors for the log, spans and `App.problems`, without quoting a record.

Logs have other readers and another retention than topics. Any exception's message can quote a key
or a value, in any spelling, so searching the message for the record is not enough. This module
keeps only the parts that come from the program, and writes "…" for the rest:

- the *phrases*, which are the string literals of the function that raised the error;
- the names of the listener's types and of their fields;
- what Python, pydantic, msgspec, a database and the operating system report about an error's kind
  and place.

Ottla's errors about the cluster and librdkafka's errors stay whole. Dead letters do not use this
module. `OTTLA_LOG_RECORD_CONTENT=true` switches it off.
"""

from __future__ import annotations

import logging
import os
import re
import sys
import traceback
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from types import CodeType, ModuleType
from typing import Any, Final, get_args, get_type_hints

import msgspec
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.serialization import SerializationError

from ottla.app.errors import (
    EncodeError,
    Reject,
    SchemaRefusedError,
    UndecodableError,
    logs_content,
    reason,
)
from ottla.app.log import printable
from ottla.core.errors import OttlaError
from ottla.core.text.redaction import without_secrets
lazy from ottla.app.listener import Listener

_OMITTED: Final = "…"
_CHARACTERS_MAX: Final = 1_000
_CHAINED_ERRORS_MAX: Final = 20
_FIELD_ERRORS_MAX: Final = 10
_TYPES_MAX: Final = 1_000
_COMMON_NAMES: Final = frozenset(
    {"Avro", "JsonSchema", "Protobuf", "bool", "bytes", "dict", "float", "int", "list", "str"}
)
_PLACEHOLDER_PATTERN: Final = re.compile(r"%[-#.\d]*[a-z]|\{[^{}]*\}")
_PHRASE_PATTERN: Final = re.compile(r"(?=.*[^\W\d])(?=.*[\s=:]).*", re.DOTALL)
"""A literal without a separator is no phrase. It is often a value that the code compares with."""
_HEAD_PATTERN: Final = re.compile(
    r"cannot encode the \w+( for topic [\w.-]+)?|the value with schema id \d+"
)
"""The beginning of a codec's message, which names the type, the topic or the schema."""
_MSGSPEC_PROBLEM_PATTERN: Final = re.compile(
    r"Object missing required field `[^`]*`|Expected `[\w |]+`(, got `\w+`)?"
    r"|Object contains unknown field|Invalid (enum value|value|UUID|RFC3339 encoded \w+)"
    r"|JSON is malformed: [a-z ]+|Input data was truncated"
)
_ZERO_DIVISION_PATTERN: Final = re.compile(
    r"((float|integer|complex|floor|division|or|modulo) )+by zero"
)
_DATABASE_CODE_PATTERN: Final = re.compile(r"[0-9A-Z]{5}|SQLITE_[A-Z_]+")
_DATABASE_PROBLEM_PATTERN: Final = re.compile(
    r"no such (table|column)|database is locked|unable to open database file|permission denied"
    r"|password authentication failed|Connection refused|failed to resolve host"
    r"|server closed the connection|too many clients|does not exist|Could not decode to UTF-8"
)
"""Fixed texts of SQLite and PostgreSQL. Their codes are too general, or a failed login has none."""
_PYDANTIC_PROBLEMS: Final = {
    "assertion_error": "An assertion of a validator failed",
    "enum": "Input should be a member of the enum",
    "literal_error": "Input should be one of the allowed values",
    "union_tag_invalid": "Input should have the tag of a member of the union",
    "value_error": "A validator refused the value",
}
"""Fixed texts for the codes of pydantic's errors whose own messages can quote a value."""
_MSGSPEC_PATH_PATTERN: Final = re.compile(r" - at (`key` in )?`\$(\.[\w-]+|\[(\d+|\.\.\.)\])*`$")


def describe_error(error: BaseException, listener: Listener | None = None) -> str:
    """Return the error's class and its message, as one line that quotes no record."""
    return f"{type(error).__name__}: {error_message(error, listener)}".removesuffix(": ")


def error_message(error: BaseException, listener: Listener | None = None) -> str:
    """Return the error's message as one line that quotes no record. This function never raises.

    The names of the fields of `listener`'s types stay in the message.
    """
    try:
        if logs_content():
            text = str(error)
        else:
            names = _COMMON_NAMES if listener is None else _listener_names(listener)
            text = _message(error, names, _CHAINED_ERRORS_MAX)
    except Exception:  # the user's `__str__` may raise, and the record must still be reported
        return _OMITTED
    return printable(" ".join(text[:_CHARACTERS_MAX].split()))


def describe_exit(error: SystemExit) -> str:
    """Return the call that raised the error, as in `sys.exit(3)`, without quoting a record."""
    code = error.code if isinstance(error.code, int | None) else error_message(error)
    return f"sys.exit({code!r})"


def format_traceback(error: BaseException, listener: Listener | None = None) -> str:
    """Return the traceback of the error, its causes and its group's members, without a record."""
    if logs_content():
        return "".join(traceback.format_exception(error)).rstrip()
    sections: list[str] = []
    pending, seen = [(error, "Traceback")], {id(error)}
    while pending and len(sections) < _CHAINED_ERRORS_MAX:
        current, title = pending.pop()
        frames = "".join(traceback.format_tb(current.__traceback__))
        sections.append(
            f"{title} (most recent call last):\n{frames}{describe_error(current, listener)}"
        )
        members = current.exceptions if isinstance(current, BaseExceptionGroup) else ()
        context = None if current.__suppress_context__ else current.__context__
        related = [(current.__cause__, "Caused by"), (context, "While handling")]
        for other, title in (*related, *((member, "In the group") for member in members[::-1])):
            if other is not None and id(other) not in seen:
                seen.add(id(other))
                pending.append((other, title))
    return without_secrets("\n".join(sections))


def _remove_exceptions(entry: logging.LogRecord) -> bool:
    """Replace the exceptions of a log entry with text.

    Error trackers and some formatters print an exception's attributes and its frames' variables.
    """
    if not logs_content():
        if isinstance(entry.args, tuple):
            entry.args = tuple(
                error_message(argument) if isinstance(argument, BaseException) else argument
                for argument in entry.args
            )
        if entry.exc_info and (error := entry.exc_info[1]) is not None:
            entry.exc_info, entry.exc_text = None, format_traceback(error)
    return True


logging.getLogger("ottla.app").addFilter(_remove_exceptions)


def _message(error: BaseException, names: frozenset[str], causes_left: int) -> str:
    if _is_about_cluster(error):
        return str(error)
    if isinstance(error, RecursionError):
        return reason(error)
    if isinstance(error, OSError) and type(error.errno) is int and 0 < error.errno < 256:
        return os.strerror(error.errno)
    if isinstance(error, ZeroDivisionError) and _ZERO_DIVISION_PATTERN.fullmatch(str(error)):
        return str(error)
    if isinstance(error, AttributeError | NameError) and (text := _missing_name(error, names)):
        return text
    if text := _database_message(error):
        return text
    pydantic = sys.modules.get("pydantic_core")
    if pydantic is not None and isinstance(error, pydantic.ValidationError):
        return _pydantic_message(error, names)
    if isinstance(error, EncodeError):
        names |= _declared_names([error.kind])
    text, cause = " ".join(str(error)[: 4 * _CHARACTERS_MAX].split()), error.__cause__
    of_cause = "" if cause is None or not causes_left else _message(cause, names, causes_left - 1)
    if isinstance(error, msgspec.DecodeError):
        # With a cause, the message is that of a validator or of a nested pydantic model.
        problem, path = _MSGSPEC_PROBLEM_PATTERN.match(text), _MSGSPEC_PATH_PATTERN.search(text)
        return (of_cause or (problem[0] if problem else _OMITTED)) + (path[0] if path else "")
    if cause is None:
        return _program_text(text, error, names)
    before, quoted_cause, after = text.partition(reason(cause))
    if quoted_cause:
        of_cause = of_cause if of_cause.strip(_OMITTED) else type(cause).__name__
        return _program_text(before, error, names) + of_cause + _program_text(after, error, names)
    of_cause = f"{type(cause).__name__}: {of_cause}".removesuffix(": ")
    return f"{_program_text(text, error, names)} (caused by {of_cause})"


def _is_about_cluster(error: BaseException) -> bool:
    """Return whether Ottla or librdkafka wrote the message, without looking at a record."""
    if isinstance(error, SchemaRefusedError):
        return True
    if isinstance(error, KafkaException):
        # The errors of confluent-kafka's serializers are KafkaExceptions too, and quote values.
        has_code = bool(error.args) and isinstance(error.args[0], KafkaError)
        return has_code and not isinstance(error, SerializationError)
    return (
        type(error).__module__.startswith("ottla.")
        and isinstance(error, OttlaError | OSError | LookupError)
        and not isinstance(error, Reject | ValueError | TypeError)
    )


def _database_message(error: BaseException) -> str:
    """Return the kind of problem and the code of a database driver's error, or "" for any other.

    A database's message can quote a row, and SQLAlchemy adds the statement's parameters.
    """
    if type(error).__module__.startswith(("sqlalchemy.", "django.db.")) and error.__cause__:
        error = error.__cause__
    if not type(error).__module__.startswith(("sqlite3", "psycopg", "asyncpg", "sqlalchemy.")):
        return ""
    problem = _DATABASE_PROBLEM_PATTERN.search(str(error)[:_CHARACTERS_MAX].partition("\n")[0])
    codes = (str(getattr(error, name, "")) for name in ("sqlstate", "pgcode", "sqlite_errorname"))
    parts = [problem[0]] if problem else []
    if code := next(filter(_DATABASE_CODE_PATTERN.fullmatch, codes), None):
        parts.append(f"code {code}")
    return ", ".join(parts)


def _missing_name(error: AttributeError | NameError, names: frozenset[str]) -> str | None:
    """Return which attribute or variable is missing, or None if the error does not name one.

    `getattr` and `eval` can take a name from a record, so only a name from the source code stays.
    """
    if error.name is None:
        return None
    is_in_source = error.name in names or any(
        error.name in (*code.co_names, *code.co_freevars, *code.co_consts)
        for frame, _ in traceback.walk_tb(error.__traceback__)
        if not (code := frame.f_code).co_filename.startswith("<")
    )
    name = repr(error.name) if is_in_source else _OMITTED
    if isinstance(error, NameError):
        return f"name {name} is not defined"
    if isinstance(error.obj, type | ModuleType):
        return f"{error.obj.__name__!r} has no attribute {name}"
    return f"{type(error.obj).__name__!r} object has no attribute {name}"


def _pydantic_message(error: Any, names: frozenset[str]) -> str:
    """Return the path and the problem of each field.

    A path can contain the keys of a dict and the names of unknown fields. A message with a context
    can contain the input or a validator's text, so a fixed text or the error's code replaces it.
    """
    names |= _names_of_pydantic_model(error.title)
    problems = []
    for detail in error.errors()[:_FIELD_ERRORS_MAX]:
        path = [part if part in names else "*" for part in detail["loc"]]
        if detail["type"] == "missing" and path:
            path[-1] = str(detail["loc"][-1])
        is_fixed_text = "url" in detail and "ctx" not in detail  # a custom error has no URL
        code = detail["type"]
        problem = detail["msg"] if is_fixed_text else _PYDANTIC_PROBLEMS.get(code, code)
        problems.append(f"{'.'.join(path)}: {problem}".removeprefix(": "))
    return "; ".join(problems)


def _program_text(text: str, error: BaseException, names: frozenset[str]) -> str:
    """Return the phrases and names in `text`, which is the error's message or a part of it."""
    literals = _literals_at_raise(error)
    if text in literals or (isinstance(error, KeyError) and text[1:-1] in literals):
        return text
    phrases = [part for literal in literals for part in _PLACEHOLDER_PATTERN.split(literal)]
    is_kept = [False] * len(text)
    for phrase in phrases:
        if phrase in text and _PHRASE_PATTERN.fullmatch(phrase):
            for match in re.finditer(re.escape(phrase), text):
                is_kept[match.start() : match.end()] = [True] * len(phrase)
    for match in re.finditer(r"\w+", text):
        if match[0] in names:
            is_kept[match.start() : match.end()] = [True] * len(match[0])
    if isinstance(error, UndecodableError | EncodeError) and (head := _HEAD_PATTERN.match(text)):
        is_kept[: head.end()] = [True] * head.end()
    masked = "".join(
        char if kept or char in " .:,;[]$" else _OMITTED
        for char, kept in zip(text, is_kept, strict=True)
    )
    return re.sub(rf"{_OMITTED}([ .:,;\[\]]*{_OMITTED})*", _OMITTED, masked)


def _literals_at_raise(error: BaseException) -> frozenset[str]:
    """Return the string literals of the function that raised the error.

    Ottla builds some messages in other functions, so all literals of its raising module count.
    """
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not frames:
        return frozenset()
    module = str(frames[-1].f_globals.get("__name__"))
    literals = frozenset(_literals([frames[-1].f_code]))
    return literals | _module_literals(module) if module.startswith("ottla.") else literals


@lru_cache(maxsize=256)
def _module_literals(module: str) -> frozenset[str]:
    members = list(vars(sys.modules[module]).values())
    classes = [member for member in members if isinstance(member, type)]
    members += [method for kind in classes for method in vars(kind).values()]
    return frozenset(_literals(getattr(member, "__code__", member) for member in members))


def _literals(constants: Iterable[object]) -> Iterator[str]:
    for constant in constants:
        if isinstance(constant, str):
            yield re.sub(r"\s+", " ", constant)
        elif isinstance(constant, CodeType):
            yield from _literals(constant.co_consts)


@lru_cache(maxsize=256)
def _listener_names(listener: Listener) -> frozenset[str]:
    return _COMMON_NAMES | _declared_names(
        kind
        for handler in listener.handlers
        for kind in (handler.parameter()[0], handler.answer_annotation())
    )


@lru_cache(maxsize=256)
def _names_of_pydantic_model(title: str) -> frozenset[str]:
    """Return the names in the models with this title, since a handler may validate any model."""
    models = [sys.modules["pydantic"].BaseModel]
    for model in models:
        models += model.__subclasses__()
    return _declared_names(model for model in models if model.__name__ == title)


def _declared_names(kinds: Iterable[Any]) -> frozenset[str]:
    """Return the names of the types, of the types inside them, and of all their fields."""
    names: list[object] = []
    pending = list(kinds)
    seen: dict[int, object] = {}  # keeps each type alive, so that its id is not reused
    while pending and len(seen) < _TYPES_MAX:
        if id(kind := pending.pop()) in seen:
            continue
        seen[id(kind)] = kind
        pending += get_args(kind)
        # A generic's class, an alias from `type`, a NewType, and a Protobuf message's descriptor.
        links = ("__origin__", "__value__", "__supertype__", "DESCRIPTOR")
        pending += [getattr(kind, link) for link in links if hasattr(kind, link)]
        for name, field in getattr(kind, "fields_by_name", {}).items():
            names.append(name)
            pending.append(field.message_type)
        if not isinstance(kind, type):
            continue
        names += [kind.__name__, *getattr(kind, "__struct_encode_fields__", ())]
        if fields := getattr(kind, "__pydantic_fields__", None):
            for name, field in fields.items():
                choices = getattr(field.validation_alias, "choices", [field.validation_alias])
                names += [name, field.alias, field.serialization_alias]
                names += [part for alias in choices for part in getattr(alias, "path", [alias])]
                pending.append(field.annotation)
        elif issubclass(kind, dict | tuple | msgspec.Struct) or any(
            hasattr(kind, mark) for mark in ("__dataclass_fields__", "__attrs_attrs__")
        ):
            with suppress(NameError, TypeError):
                hints = get_type_hints(kind)
                names += hints
                pending += hints.values()
    return frozenset(name for name in names if isinstance(name, str))
