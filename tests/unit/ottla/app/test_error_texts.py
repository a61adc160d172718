"""The log and the spans say where and why a record failed, and quote no part of it."""

import json
import logging
from dataclasses import dataclass
from enum import Enum
from types import SimpleNamespace
from typing import Annotated, Literal

import msgspec
import psycopg
import pytest
import sqlalchemy
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.error import ValueSerializationError
from confluent_kafka.serialization import SerializationError
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel, ConfigDict, Field, SecretStr, field_validator

from ottla.app import App, Reject, spans
from ottla.app.codecs import encode
from ottla.app.error_texts import describe_error, describe_exit
from ottla.app.failures import dead_letter, report_failure
from ottla.app.log import BoundedJsonFormatter, ReadableFormatter
from ottla.schemas.json_schema_validation import _Mismatch
from tests.support.app.app_calls import called

CARD = "4111111111111111"
HOLDER = "Zaphod"
RECORD = SimpleNamespace(
    topic=lambda: "t",
    partition=lambda: 3,
    offset=lambda: 7,
    key=HOLDER.encode,
    value=CARD.encode,
    headers=list,
    timestamp=lambda: (1, 5),
)


class Payment(BaseModel):
    card: SecretStr
    cents: int


class Cash(BaseModel):
    kind: Literal["cash"]


class Check(BaseModel):
    kind: Literal["check"]


class Wallet(BaseModel):
    model_config = ConfigDict(extra="forbid")
    limits: dict[str, Payment] = {}
    means: Annotated[Cash | Check, Field(discriminator="kind")] | None = None
    owner: str = Field("", alias="ownerName")

    @field_validator("owner")
    @classmethod
    def refuse(cls, owner):
        raise ValueError(owner)


class Brand(Enum):
    VISA = "visa"


class Card(BaseModel):
    brand: Brand


class Account(msgspec.Struct, forbid_unknown_fields=True):
    brand: Brand = Brand.VISA
    limits: dict[str, int] = {}
    payment: Payment | None = None


@dataclass
class Holder:
    name: str

    def __post_init__(self):
        raise ValueError(f"the holder {self.name} is unknown")


@pytest.fixture
def report(caplog, monkeypatch):
    """Return a function that fails one call, and returns the log's entry and the dead letter."""
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(spans.trace, "get_tracer", provider.get_tracer)

    def fail(handler, value, **options):
        app = App("a")
        app.listener("t", **options)(handler)
        listener, error = app.listeners[0], called(app, value).error
        report_failure(listener, SimpleNamespace(observers=[]), RECORD, error, None)
        letter = repr(dead_letter(listener, RECORD, error)[2:])
        with pytest.raises(type(error)), spans.Spans("a").handling(listener, [RECORD], 1):
            raise error
        entry = caplog.records[-1]
        return SimpleNamespace(
            log=ReadableFormatter().format(entry),
            json=json.loads(BoundedJsonFormatter().format(entry)),
            fields=repr(vars(entry)),
            span=exporter.get_finished_spans()[-1].to_json(),
            letter=letter,
        )

    return fail


def check_private(result):
    assert "topic t, partition 3, offset 7" in result.log
    for text in (result.log, str(result.json), result.fields, result.span):
        assert CARD[:8] not in text
        assert HOLDER not in text


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (Payment, {"card": CARD}, "the value is not a valid Payment: cents: Field required"),
        (Payment, {"card": CARD, "cents": HOLDER}, "cents: Input should be a valid integer"),
        (Wallet, {"limits": {CARD: {"card": CARD}}}, "limits.*.cents: Field required"),
        (Wallet, {CARD: 1}, "*: Extra inputs are not permitted"),
        (Wallet, {"means": {"kind": CARD}}, "means: Input should have the tag of a member"),
        (Wallet, {"ownerName": HOLDER}, "ownerName: A validator refused the value"),
        (Card, {"brand": CARD}, "brand: Input should be a member of the enum"),
        (Account, {"brand": CARD}, "Invalid enum value - at `$.brand`"),
        (Account, {CARD: 1}, "Object contains unknown field"),
        (Account, {"limits": {CARD: HOLDER}}, "Expected `int`, got `str` - at `$.limits[...]`"),
        (Account, {"payment": {"card": CARD}}, "cents: Field required - at `$.payment`"),
        (Holder, {"card": CARD}, "Object missing required field `name`"),
        (Holder, {"name": HOLDER}, "the holder … is unknown"),
    ],
)
def test_a_value_that_does_not_fit_is_reported_by_its_field(report, kind, value, expected):
    def handle(value):
        pass

    handle.__annotations__ = {"value": kind}
    result = report(handle, json.dumps(value))
    check_private(result)
    assert expected in result.log
    assert expected.replace("…", r"\u2026") in result.span


def convert(card: str):
    float(card + "x")


def reject(card: str):
    raise Reject(f"the card {card} is blocked")


def refuse(card: str):
    raise RuntimeError("limit of 5 reached")


def look_up(card: str):
    return {}[card]


def look_up_field(card: str):
    return {card: 1}["amount"]


def open_file(card: str):
    raise FileNotFoundError(2, card, card)


def validate(card: str):
    Payment.model_validate({"card": card, "cents": card + "x"})


def wrap(card: str):
    try:
        look_up(card)
    except KeyError as error:
        error.add_note(card)
        raise RuntimeError(f"cannot charge: {error}") from error


def group(card: str):
    try:
        convert(card)
    except ValueError as error:
        raise ExceptionGroup(card, [error, OSError(card)]) from None


@pytest.mark.parametrize(
    ("handler", "expected"),
    [
        (convert, "in convert"),
        (reject, "Reject: the card … is blocked;"),
        (refuse, "RuntimeError: limit of 5 reached;"),
        (look_up, "KeyError: …;"),
        (look_up_field, "KeyError: 'amount';"),
        (open_file, "FileNotFoundError: No such file or directory;"),
        (validate, "cents: Input should be a valid integer"),
        (wrap, "in look_up"),
        (group, "in convert"),
    ],
)
def test_the_error_of_a_handler_keeps_only_the_text_of_the_program(report, handler, expected):
    result = report(handler, CARD)
    check_private(result)
    assert expected in result.log
    assert expected in result.json["message"] + result.json.get("exception", "")


def test_a_record_that_no_handler_accepts_is_not_quoted():
    def pay_cash(value: Cash):
        pass

    def pay_check(value: Check):
        pass

    app = App("a")
    app.listener("t")(pay_cash)
    app.listener("t")(pay_check)
    text = describe_error(called(app, json.dumps({"kind": CARD})).error, app.listeners[0])
    assert "no handler accepts the record: the field kind is …; add a handler" in text


def test_an_answer_that_cannot_be_encoded_is_not_quoted(report):
    def answer(card: str):
        return {card: object()}

    result = report(answer, CARD, to="u")
    check_private(result)
    assert "EncodeError: cannot encode the dict for topic u" in result.log


@dataclass
class Rates:
    by_card: dict[str, float]


def test_a_send_that_cannot_be_encoded_is_reported_by_its_field(report):
    def send(card: str):
        encode(Rates({card: float("nan")}), "u")

    result = report(send, CARD)
    check_private(result)
    assert "cannot encode the Rates" in result.log
    assert "by_card" in result.log


def test_the_dead_letter_keeps_the_message(report):
    assert f"the card {CARD} is blocked" in report(reject, CARD).letter


def test_the_variable_allows_keys_and_whole_messages(report, monkeypatch):
    monkeypatch.setenv("OTTLA_LOG_RECORD_CONTENT", "true")
    result = report(convert, CARD)
    for text in (result.log, result.span):
        assert CARD in text
        assert HOLDER in text


def test_any_exception_that_the_app_logs_is_filtered(caplog):
    error = ValueError(CARD)
    logging.getLogger("ottla.app").error("failed: %s", error, exc_info=error)
    assert "ValueError: …" in caplog.text
    assert CARD not in caplog.text


def test_an_error_without_a_usable_message_is_still_described():
    class BrokenError(Exception):
        def __str__(self):
            raise NotImplementedError

    circular = ValueError(CARD)
    circular.__cause__ = circular
    assert describe_error(BrokenError()) == "BrokenError: …"
    assert describe_error(circular).startswith("ValueError: ")
    assert CARD not in describe_error(circular)
    assert describe_exit(SystemExit(CARD)) == "sys.exit('…')"


@pytest.mark.parametrize(
    ("fail", "expected"),
    [
        (lambda text: text.amount, "AttributeError: 'str' object has no attribute 'amount'"),
        (lambda text: json.lods(text), "AttributeError: 'json' has no attribute 'lods'"),
        (lambda text: getattr(None, text), "AttributeError: 'NoneType' object has no attribute …"),
        (lambda text: totl, "NameError: name 'totl' is not defined"),  # noqa: F821
        (lambda text: eval(text), "NameError: name … is not defined"),
        (lambda text: len(text) / 0, "ZeroDivisionError: division by zero"),
    ],
)
def test_an_everyday_error_keeps_the_names_from_the_source_code(report, fail, expected):
    def handle(value: str):
        fail(value)

    result = report(handle, HOLDER)
    check_private(result)
    assert f"{expected};" in result.log


@pytest.mark.parametrize(("kind", "name"), [("check", "check"), ("unknown", "cash")])
def test_a_failure_names_the_handler_of_the_record(caplog, kind, name):
    def cash(value: Cash): ...

    def check(value: Check): ...

    app = App("a")
    app.listener("t")(cash)
    app.listener("t")(check)
    record = SimpleNamespace(**vars(RECORD) | {"value": json.dumps({"kind": kind}).encode})
    report_failure(app.listeners[0], SimpleNamespace(observers=[]), record, Reject("no"), None)
    assert f"{name} failed at" in caplog.text


@pytest.mark.parametrize(
    "error",
    [SerializationError(CARD), ValueSerializationError(ValueError(CARD)), KafkaException(CARD)],
)
def test_an_error_of_confluent_kafka_that_librdkafka_did_not_write_is_filtered(error):
    assert CARD in str(error)
    assert CARD not in describe_error(error)


def test_an_error_of_librdkafka_stays_whole():
    error = KafkaException(KafkaError(KafkaError._TRANSPORT, "broker 1 is down"))
    assert "broker 1 is down" in describe_error(error)


def test_an_error_of_postgresql_keeps_its_code_and_loses_the_row():
    cause = psycopg.errors.UniqueViolation(f"duplicate key\nDETAIL: Key (card)=({CARD}) exists")
    error = sqlalchemy.exc.IntegrityError("INSERT", {"holder": HOLDER}, cause)
    error.__cause__ = cause
    assert describe_error(error) == "IntegrityError: code 23505"


def test_an_internal_error_that_carries_a_value_is_filtered():
    assert CARD not in describe_error(_Mismatch(None, CARD))
