"""In each format, a foreign reader gets the value that an app sends, or the send raises.

Each seed generates a dataclass, a pydantic model or a msgspec struct. Its value fits, or has parts
of other types. The readers are fastavro and the standard library's `json`.
"""

import enum
import io
import json
import math
from base64 import b64decode
from contextlib import suppress
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Any, Literal
from uuid import UUID

import fastavro
import msgspec
import pydantic
import pytest

from ottla.app.codecs import Avro, EncodeError, JsonSchema, SchemaRegistry, encode
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled

SEEDS = 60
VALUES_PER_MODEL = 12
NOW = datetime(2026, 1, 2, 3, 4, 5, 6, UTC)
DAY = NOW.date()


class Kind(enum.Enum):
    CARD = "card"
    CASH = "cash"


SCALARS: list[tuple[Any, list[Any]]] = [
    (int, [0, -1, 2**53 + 1, -(2**63)]),
    (float, [0.1, -2.5, 1e300]),
    (bool, [True, False]),
    (str, ["", "null", "größe"]),
    (bytes, [b"", b"abc"]),
    (Decimal, [Decimal("1.10"), Decimal("1.123456789012345678")]),
    (UUID, [UUID(int=7)]),
    (date, [DAY, date(1, 1, 1)]),
    (time, [NOW.time()]),
    (datetime, [NOW, datetime(1969, 7, 20, 1, 2, 3, 4, timezone(timedelta(hours=-5)))]),
    (Kind, [*Kind]),
    (Literal["card", "cash", None], ["card", None]),
    (date | int, [DAY, 5]),
    (float | int, [0.5, 2**53 + 1]),
    (int | str | None, [1, "1", None]),
]
MISFITS = [
    *(None, True, 5, 2**64, 0.99, 19.99 * 100, math.nan, math.inf, "false", "12"),
    *(NOW, DAY, NOW.timetz(), [1], {"a": 0.5}, pydantic.SecretStr("4111")),
]


@dataclass
class Shape:
    """A type, and a function that returns a value of it and what a reader must find."""

    kind: Any
    fitting: Any

    def draw(self, random, misfits):
        if misfits and random.random() < 0.3:
            return (random.choice(misfits),) * 2
        return self.fitting(random, misfits)


def any_shape(random, family, depth):
    form = random.choice(["scalar"] * 4 + ["list", "dict", "optional", "model"] * (depth > 0))
    if form == "scalar":
        kind, values = random.choice(SCALARS)
        return Shape(kind, lambda random, _: (random.choice(values),) * 2)
    if form == "model":
        return model_shape(random, family, depth - 1)
    inner = any_shape(random, family, depth - 1)

    def fitting(random, misfits):
        value, expected = inner.draw(random, misfits)
        if form == "optional":
            return random.choice([(None, None), (value, expected)])
        return ([value], [expected]) if form == "list" else ({"k": value}, {"k": expected})

    kinds = {"list": list[inner.kind], "dict": dict[str, inner.kind], "optional": inner.kind | None}
    return Shape(kinds[form], fitting)


def model_shape(random, family, depth):
    name = f"Model{random.getrandbits(40)}"
    shapes = {f"f{n}": any_shape(random, family, depth) for n in range(random.randint(1, 3))}
    fields = [(field, shape.kind) for field, shape in shapes.items()]
    keys = {field: field for field in shapes}
    if family == "dataclass":
        cls = build = make_dataclass(name, fields)
    elif family == "struct":
        keys = random.choice([keys, {field: field.upper() for field in shapes}])
        cls = build = msgspec.defstruct(name, fields, rename=keys)
    else:
        keys = random.choice([keys, {field: field.upper() for field in shapes}])
        aliased = {f: (kind, pydantic.Field(serialization_alias=keys[f])) for f, kind in fields}
        cls = pydantic.create_model(name, **aliased)
        build = cls.model_construct  # no validation, as after an assignment

    def fitting(random, misfits):
        drawn = {field: shape.draw(random, misfits) for field, shape in shapes.items()}
        value = build(**{field: pair[0] for field, pair in drawn.items()})
        return value, {keys[field]: pair[1] for field, pair in drawn.items()}

    return Shape(cls, fitting)


def is_same(given, found, is_json):
    """Return whether the reader has found the given value, in a form that the format has for it."""
    match given:
        case dict():
            is_alike = isinstance(found, dict) and given.keys() == found.keys()
            return is_alike and all(is_same(given[key], found[key], is_json) for key in given)
        case list():
            is_alike = isinstance(found, list) and len(given) == len(found)
            return is_alike and all(map(is_same, given, found, [is_json] * len(given)))
        case enum.Enum():
            return found == given.value
        case bool() | None:
            return found is given
        case float() if math.isnan(given):
            return isinstance(found, float) and math.isnan(found)
        case int() | float():
            return not isinstance(found, bool) and found == given
        case Decimal() | UUID():
            return str(found) == str(given)
        case date() | time() if is_json:
            return isinstance(found, str) and type(given).fromisoformat(found) == given
        case bytes() if is_json:  # pydantic writes text, and msgspec writes Base64
            return found == given.decode() or b64decode(found) == given
    return type(found) is type(given) and found == given


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("family", ["dataclass", "pydantic", "struct"])
@pytest.mark.parametrize("format", [Avro(), None, JsonSchema()], ids=["avro", "json", "schema"])
def test_a_foreign_reader_gets_the_same_value_or_the_send_raises(server, format, family):
    registry, refusals = SchemaRegistry(), []
    for seed in range(SEEDS):
        random = Random(f"{family} {seed}")
        shape = model_shape(random, family, depth=2)
        for misfits in [[], MISFITS, MISFITS] * (VALUES_PER_MODEL // 3):
            value, expected = shape.fitting(random, misfits)
            try:
                data = settled(encode, value, f"t{seed}", format, registry)
            except EncodeError as error:
                refusals.append((seed, misfits, str(error)))
                continue
            if format == Avro():
                schema = json.loads(server.schemas[int.from_bytes(data[:5]) - 1]["schema"])
                found = fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)
            else:
                found = json.loads(data[5:] if format else data)
            assert is_same(expected, found, format != Avro()), f"seed {seed}: {value!r}: {found!r}"
    assert refusals
    for seed, misfits, text in refusals:
        assert misfits, f"seed {seed}: the value fits, but: {text}"
        assert format != Avro() or "$." in text, f"seed {seed}: the error has no path: {text}"


def test_json_keeps_or_refuses_a_bool_in_an_int_of_a_pydantic_model():
    value = pydantic.create_model("Event", field=int).model_construct(field=True)
    with suppress(EncodeError):
        assert is_same({"field": True}, json.loads(encode(value)), is_json=True)
