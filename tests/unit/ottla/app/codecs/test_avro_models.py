"""Avro for the types of pydantic."""

import enum
import io
import json
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Network
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import fastavro
import pydantic as p
import pytest
from pydantic import BaseModel, Field, RootModel

from ottla.app.codecs import Avro, UndecodableError, check_annotation, codec_for
from ottla.app.codecs.avro_schema import derive_schema
from ottla.core.errors import ConfigError
from ottla.schemas.avro import parse
from tests.support.app.codec_registry import server as server
from tests.support.app.codec_registry import settled

NOW = datetime(2020, 1, 2, 3, 4, 5, 6, UTC)


class Kind(enum.Enum):
    CAT = "cat"
    DOG = "dog"


class Paid(BaseModel):
    id: int


class Refunded(BaseModel):
    id: int


class PaidLate(Paid):
    pass


class Cat(BaseModel):
    kind: Literal[Kind.CAT] = Kind.CAT


class Dog(BaseModel):
    kind: Literal[Kind.DOG] = Kind.DOG


class Sum(BaseModel):
    parts: list[Paid | Refunded | Sum | Product]


class Product(Sum):
    pass


class Page[T](BaseModel):
    items: list[T]


class Tags(RootModel[list[str]]):
    pass


class Aliased(BaseModel, extra="forbid"):
    both: int = Field(alias="Both")
    written: int = Field(0, serialization_alias="Written")
    read: int = Field(0, validation_alias="Read")
    chosen: int = Field(0, validation_alias=p.AliasChoices("a", "b"))
    deep: int = Field(0, validation_alias=p.AliasPath("outer", 0))


class Strict(BaseModel, strict=True):
    count: int
    kind: Kind
    price: Decimal
    sizes: set[int]
    pair: tuple[int, int]
    wait: timedelta
    path: Path
    paid: Paid
    names: dict[int, str]


@dataclass
class Left:
    id: int


@dataclass
class Right:
    id: int


@dataclass
class Holder:
    event: Paid | Refunded
    at: p.AwareDatetime


@p.dataclasses.dataclass
class Checked:
    link: p.HttpUrl
    size: int = Field(0, serialization_alias="Size")


Pet = Annotated[Cat | Dog, Field(discriminator="kind")]
STRICT = Strict(
    count=1,
    kind=Kind.DOG,
    price=Decimal("1.10"),
    sizes={1},
    pair=(1, 2),
    wait=timedelta(1),
    path=Path("a"),
    paid=Paid(id=1),
    names={1: "a"},
)
CASES: list[tuple[Any, Any]] = [
    (p.AwareDatetime, "2020-01-02T03:04:05+02:00"),
    (p.AwareDatetime | None, NOW),
    (p.NaiveDatetime, "2020-03-29T02:30:00"),
    (p.PastDatetime, NOW),
    (p.FutureDatetime, NOW.replace(year=2999)),
    (p.PastDate, NOW.date()),
    (p.FutureDate, date(2999, 1, 1)),
    (p.HttpUrl, "https://example.com/a?b=1"),
    (list[p.AnyUrl] | None, ["ftp://example.com"]),
    (p.PostgresDsn, "postgres://user:word@a:1,b:2/shop"),
    (p.RedisDsn, "redis://a"),
    (p.UUID4, uuid4()),
    (p.PositiveInt | None, 1),
    (p.StrictFloat, 1.0),
    (p.constr(min_length=1, strict=True), "a"),
    (p.condecimal(max_digits=5, decimal_places=2), "1.10"),
    (Annotated[Decimal, p.Strict()] | None, Decimal("1.10")),
    (p.ByteSize, "1KiB"),
    (p.Base64Bytes, b"/w=="),
    (p.IPvAnyAddress, "::1"),
    (IPv4Address | IPv6Address, "::1"),
    (IPv4Interface, "10.0.0.1/8"),
    (IPv6Network, "::/64"),
    (Path, "a/b"),
    (timedelta, timedelta(days=-400, microseconds=1)),
    (Literal["a"] | Literal["b"] | Paid, "b"),
    (Literal[True], True),
    (Literal["card", "cash", None], "card"),
    (Literal["card", None] | Paid | Refunded | None, None),
    (Literal[1, "a"] | None, "a"),
    (enum.Enum("Mixed", {"ONE": 1, "TEXT": "a b"}) | None, "a b"),
    (date | int, 5),
    (date | int, NOW.date()),
    (float | int | bool, 2**53 + 1),
    (p.create_model("Empty"), {}),
    (Kind | Paid | Refunded, Kind.DOG),
    (frozenset[Kind], {Kind.DOG}),
    (tuple[int, ...] | None, (1, 2)),
    (tuple[float, float], (1.5, 2)),
    (tuple[str, int, Paid, Refunded] | None, ("a", 1, Paid(id=1), Refunded(id=1))),
    (dict[UUID, p.HttpUrl], {uuid4(): "http://a"}),
    (Paid | Refunded, Refunded(id=1)),
    (Paid | PaidLate, PaidLate(id=1)),
    (Paid | Refunded | None, None),
    (Paid | Refunded | str, "a"),
    (dict[str, list[Paid | Refunded]] | None, {"a": [Refunded(id=1), Paid(id=1)]}),
    (Left | Right, Right(1)),
    (list[Page[Sum | Strict] | Paid] | None, [{"items": [Sum(parts=[Product(parts=[])]), STRICT]}]),
    (Holder, Holder(Refunded(id=1), NOW)),
    (Checked, {"link": "http://a", "size": 3}),
    (Pet, Dog()),
    (Pet | None, Dog()),
    (Sum, Sum(parts=[Product(parts=[Refunded(id=1), Sum(parts=[])])])),
    (Page[Paid | Refunded], {"items": [Refunded(id=1)]}),
    (Page[Paid] | Page[Refunded], Page[Refunded](items=[])),
    (Tags, ["a"]),
    (Tags | Paid, Tags(["a"])),
    (RootModel[Paid | Refunded], Refunded(id=1)),
    (RootModel[dict[str, int]], {"root": 1}),
    (Aliased, {"Both": 1, "written": 2, "Read": 3, "b": 4, "outer": [5]}),
    (Strict, STRICT),
    (Strict | Paid, STRICT),
]


def write(kind, value, topic="t"):
    return settled(codec_for(Annotated[kind, Avro()]).encode, value, topic)


def read(kind, data, schema=None):
    return settled(codec_for(Annotated[kind, Avro(schema)]).decode, data)


@pytest.mark.parametrize(("kind", "given"), CASES)
def test_a_field_is_read_as_it_was_written(server, kind, given):
    model = p.create_model("Event", field=(kind, ...))
    value, schema = model(field=given), derive_schema(model)
    parse(json.dumps(schema), {})  # Ottla's registry accepts the schema
    data = write(model, value)
    assert read(model, data) == value
    assert read(model, data, json.dumps(schema)) == value
    assert "field" in fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)


def test_the_name_of_the_written_record_chooses_the_model_of_a_union(server):
    value = Refunded(id=1)
    assert read(Paid | Refunded, write(Refunded, value)) == value
    assert read(Paid | Refunded, write(Paid | Refunded, value, "union")) == value
    narrow = write(Page[Refunded], Page[Refunded](items=[value]), "pages")
    assert read(Page[Paid | Refunded], narrow).items == [value]


def test_the_fields_choose_the_model_if_none_has_the_name_of_the_record(server):
    assert read(Tags | Paid, write(Left, Left(1))) == Paid(id=1)


def test_a_new_member_of_the_writers_union_is_not_read_as_another_class(server):
    data = write(Page[Paid | Refunded | Left], Page[Paid | Refunded | Left](items=[Left(1)]))
    with pytest.raises(UndecodableError, match="the union lacks Left"):
        read(Page[Paid | Refunded], data)


def test_a_root_model_reads_its_own_record_and_a_bare_value(server):
    assert read(Tags, write(Tags, Tags(["a"]))) == Tags(["a"])
    assert read(Tags, write(list[str], ["a"], "bare")) == Tags(["a"])


def test_a_strict_number_still_refuses_text(server):
    text = p.create_model("Event", id=(str, ...), kind=(Kind, ...))
    strict = p.create_model("Event", __config__={"strict": True}, id=(int, ...), kind=(Kind, ...))
    with pytest.raises(UndecodableError, match="valid integer"):
        read(strict, write(text, text(id="1", kind=Kind.CAT)))


@pytest.mark.parametrize(
    ("kind", "fix"),
    [
        (p.SecretStr, "declare it as str"),
        (p.SecretBytes | None, "declare it as str"),
        (dict[str, Any], "pass the schema"),
        (p.JsonValue, "pass the schema"),
        (Page, "pass the schema"),
        (p.HttpUrl | str, "keep one"),
        (date | p.AwareDatetime, "keep one"),
        (list[Paid] | list[Refunded], "keep one"),
        (Paid | dict[str, int], "keep one"),
    ],
)
def test_a_type_without_an_avro_form_is_refused_with_the_field_and_the_fix(kind, fix):
    model = p.create_model("Event", items=(kind, ...))
    with pytest.raises(ConfigError, match=rf"\.items.*{fix}"):
        check_annotation(Annotated[model, Avro()], is_written=True)
    check_annotation(Annotated[model, Avro()])  # reading needs no derived schema


def test_a_dataclass_may_have_the_types_of_pydantic(server):
    value = Holder(Refunded(id=1), NOW)
    assert read(Holder, write(Holder, value)) == value


@pytest.mark.parametrize("kind", [Left | Right, Path | None])
def test_a_dataclass_that_needs_pydantic_is_refused_with_the_field_and_the_fix(kind):
    with pytest.raises(ConfigError, match=r"Event\.part.*use pydantic models"):
        check_annotation(Annotated[make_dataclass("Event", [("part", kind)]), Avro()])


def test_a_url_keeps_its_default_and_an_email_address_is_text():
    model = p.create_model("Event", link=(p.HttpUrl, p.HttpUrl("http://a")))
    assert derive_schema(model)["fields"][0]["default"] == "http://a/"
    assert derive_schema(p.EmailStr) == derive_schema(p.NameEmail) == "string"
