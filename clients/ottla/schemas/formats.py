"""One interface for schemas in Avro, Protobuf and JSON Schema. Pure.

Each format has a module with a function `parse(text, references)`. That module and its libraries
are loaded at first use. No format fetches an address or reads a file that a schema names.
"""

from __future__ import annotations

import importlib
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Final, Protocol

from ottla.core.system.installation import install_command

_MODULE_BY_FORMAT: Final = {"AVRO": "avro", "JSON": "json_schema", "PROTOBUF": "protobuf"}
KINDS: Final = tuple(_MODULE_BY_FORMAT)
"""The values of `schemaType` in a registry's API."""

# All limits are inclusive.
SCHEMA_CHARACTERS_MAX: Final = 1_000_000
TOTAL_CHARACTERS_MAX: Final = 4_000_000
"""The most characters of a schema and all its references together."""
REFERENCES_MAX: Final = 500
"""The most references of a schema, direct and indirect together."""
NESTING_MAX: Final = 200
"""The most levels of objects and arrays in the JSON of a schema. An Avro record uses three."""
INCOMPATIBILITIES_MAX: Final = 100
"""A comparison may stop when it has found this many incompatibilities."""


class InvalidSchema(ValueError):
    """The text is not a schema of its format, or it exceeds a limit."""


class WithBranches(str):
    """Decoded Avro as JSON text in which some union values are wrapped as `{"Branch": value}`.

    `plain` is the same JSON without the wrappers.
    """

    plain: str


class InvalidValue(ValueError):
    """The value does not fit the schema."""


class MissingLibrary(InvalidSchema):
    """The format needs a library that is not installed."""


class Undecided(InvalidSchema):
    """A timeout or a local failure interrupted the check, so the schema may still be valid.

    A caller must neither cache this error nor report the schema as invalid.
    """


class UndecidedValue(Undecided, InvalidValue):
    """The validation of a value did not finish, so the value may still be valid."""


@dataclass(frozen=True, slots=True)
class Incompatibility:
    """One reason why a reader's schema cannot read what a writer's schema allows.

    The texts call the two schemas "the reader's schema" and "the writer's schema", since the new
    version may be either. They start in lower case and have no full stop. `describe` names both.
    """

    field: str
    """The path of the field, such as `Order.customer.email`."""
    reason: str
    remedy: str
    """A change that would be accepted, as an imperative."""
    code: str = ""
    """The name of the rule in Confluent's registry, such as `TYPE_MISMATCH`."""
    forward_remedy: str = ""
    """The remedy for a forward compatibility check, in which the new version is the writer and the
    reader's schema cannot change. If it is empty, `remedy` applies.
    """

    def inside(self, step: str) -> Incompatibility:
        """Return a copy with `step` before the path in `field`. A long path loses its start."""
        path = step + self.field
        return replace(self, field=path if len(path) <= 300 else "…" + path[-299:])

    def describe(self, earlier: str = "the earlier version", *, forward: bool = False) -> str:
        """Describe the incompatibility in one line.

        With `forward`, the new schema is the writer's.
        """
        reader, writer = (earlier, "the new schema") if forward else ("the new schema", earlier)
        remedy = (forward and self.forward_remedy) or self.remedy
        text = f"{self.reason}; {remedy}"
        text = text.replace("the reader's schema", reader).replace("the writer's schema", writer)
        return f"{self.field}: {text}" + (f" ({self.code})" if self.code else "")


NUMBER_TYPE_NARROWED: Final = "NUMBER_TYPE_NARROWED"
"""The code for a reader's number type that cannot hold every written value. Only Ottla has it."""

TOO_COMPLEX: Final = Incompatibility(
    "schema",
    "comparing the reader's schema with the writer's schema takes too many steps",
    "use fewer or flatter alternatives, or set the subject's compatibility to NONE",
)


class Codec(Protocol):
    """The part of a `Schema` that handles values."""

    @property
    def kind(self) -> str: ...
    def encode(self, value: Any) -> bytes: ...
    def decode(self, payload: bytes) -> str: ...
    def validate(self, payload: bytes) -> None: ...


class Schema(ABC):
    """A parsed schema with all that it refers to. Threads may share it.

    A payload is what follows the schema's id. In Protobuf it starts with the message indexes.
    """

    kind: ClassVar[str]

    @abstractmethod
    def text(self, normalize: bool = False) -> str:
        """Return the text that a registry stores and compares.

        It does not depend on white space.

        With `normalize`, the text also does not depend on the order of unordered elements.
        """

    def check(self, *, defaults: bool = True) -> None:  # noqa: B027
        """Apply the stricter rules for a schema that is new to a registry. Raises InvalidSchema.

        `parse` accepts what other registries may have stored, such as a default of the wrong type.
        With `defaults=False`, this method skips the check of default values, and of other faults
        that only some clients reject.
        """

    def identity(self) -> str:
        """Return a text that is equal for all spellings of the schema.

        In Avro, the text includes the references.
        """
        return self.text(True)

    def serialized(self) -> str:
        """Return the text for `format=serialized`, which differs from `text` only in Protobuf."""
        return self.text()

    def resolved(self) -> str:
        """Return the text for `format=resolved`. Only Avro includes the types of its references."""
        return self.text()

    @abstractmethod
    def incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        """Return the reasons why this schema cannot read the data of `writer`.

        The list is empty if it can. Raises Undecided if the comparison does not finish.
        """

    @abstractmethod
    def encode(self, value: Any) -> bytes:
        """Return the payload for a value from `json.loads`, in the form that `decode` returns.

        Raises InvalidValue.
        """

    @abstractmethod
    def decode(self, payload: bytes) -> str:
        """Return the value of a payload as JSON text. Raises InvalidValue."""

    def validate(self, payload: bytes) -> None:
        """Raise InvalidValue if the payload does not fit the schema."""
        self.decode(payload)

    def _format_mismatch(self, writer: Schema) -> list[Incompatibility]:
        """Return the result of `incompatibilities` for a writer in another format."""
        reason = f"the reader's schema is {self.kind}, but the writer's schema is {writer.kind}"
        remedy = "keep the format, or use another subject"
        return [Incompatibility("schemaType", reason, remedy, "SCHEMA_TYPE_CHANGED")]


def parse(kind: str, text: str, references: Mapping[str, str] | None = None) -> Schema:
    """Parse a schema of the format `kind`. Raises InvalidSchema.

    `references` maps the name of each direct or indirect reference to its text. Each reference
    comes after the references that it uses itself.
    """
    references = references or {}
    if kind not in _MODULE_BY_FORMAT:
        raise InvalidSchema(f"there is no schema type {kind[:40]!r}; use {', '.join(KINDS)}")
    if len(references) > REFERENCES_MAX:
        raise InvalidSchema(f"the schema has more than {REFERENCES_MAX} references")
    sizes = [len(source) for source in (text, *references.values())]
    if max(sizes) > SCHEMA_CHARACTERS_MAX:
        raise InvalidSchema(
            f"the schema has more than {SCHEMA_CHARACTERS_MAX:,} characters; "
            "move some of its types to references"
        )
    if sum(sizes) > TOTAL_CHARACTERS_MAX:
        raise InvalidSchema(
            f"the schema and its references have more than {TOTAL_CHARACTERS_MAX:,} characters"
        )
    text = text.removeprefix("\ufeff")
    if not text.strip():
        raise InvalidSchema("the schema is empty")
    references = {name: source.removeprefix("\ufeff") for name, source in references.items()}
    try:
        with needing_libraries(kind):
            module = importlib.import_module(f"ottla.schemas.{_MODULE_BY_FORMAT[kind]}")
            schema: Schema = module.parse(text, references)
    except RecursionError:
        raise InvalidSchema("the schema is nested too deeply") from None
    return schema


@contextmanager
def needing_libraries(kind: str) -> Iterator[None]:
    """Turn a failed import into MissingLibrary."""
    try:
        yield
    except ImportError as error:
        raise MissingLibrary(
            f"{kind} schemas need the library {error.name}: {install_command('schemas')}"
        ) from None
