"""The marks that choose a format of the schema registry, as in ``Annotated[Order, Avro()]``."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Format:
    """The options that all formats have. They affect only writing."""

    subject: str | None = None
    """None: the name of the topic, followed by ``-value``."""
    register: bool = True
    """False: the registry must already have the schema under the subject."""


@dataclass(frozen=True, slots=True)
class Avro(Format):
    """Avro in Confluent's framing. It needs ``ottla[avro]``."""

    schema: str | None = None
    """The schema as JSON text. None: the schema is derived from the type."""


@dataclass(frozen=True, slots=True)
class JsonSchema(Format):
    """JSON in Confluent's framing. It needs ``ottla[json-schema]``."""

    schema: str | None = None
    """The schema as JSON text. None: the schema is derived from the type."""


@dataclass(frozen=True, slots=True)
class Protobuf(Format):
    """A generated Protobuf message in Confluent's framing. It needs ``ottla[protobuf]``."""
