"""The registry refuses an Avro version with which a reader would get other numbers."""

import json
from itertools import permutations

import pytest

from ottla.schemas.formats import parse
from tests.support.http.registry_broker import Broker, record


def logical(name, kind="long"):
    return {"type": kind, "logicalType": name}


def decimal(scale, precision=10, **more):
    return logical("decimal", "bytes") | {"precision": precision, "scale": scale, **more}


def fixed(scale, name="Money"):
    return decimal(scale, type="fixed", name=name, size=16)


def order(kind, *others, **more):
    return record({"name": "amount", "type": kind, **more}, *others)


def nested(kind):
    return {"type": "record", "name": "Line", "fields": [{"name": "x", "type": kind}]}


def codes(old, new):
    reader, writer = (parse("AVRO", json.dumps(node)) for node in (new, old))
    return [problem.code for problem in reader.incompatibilities(writer)]


DATE = logical("date", "int")
MILLIS, MICROS = logical("timestamp-millis"), logical("timestamp-micros")
LONG_TIMES = [
    MILLIS,
    MICROS,
    logical("time-micros"),
    logical("timestamp-nanos"),
    *(logical(f"local-timestamp-{unit}") for unit in ("millis", "micros", "nanos")),
]
NOTE = {"name": "note", "type": "string", "default": ""}


@pytest.mark.parametrize(
    "place",
    [
        lambda kind: kind,
        lambda kind: ["null", kind, "double"],
        lambda kind: {"type": "map", "values": {"type": "array", "items": kind}},
        lambda kind: ["null", nested(kind)],
    ],
)
def test_each_change_of_a_scale_or_unit_is_incompatible_wherever_it_is(place):
    int_times = [DATE, logical("time-millis", "int")]
    for old, new in [
        *permutations(LONG_TIMES, 2),
        *permutations(int_times, 2),
        *((old, new) for old in int_times for new in LONG_TIMES),
        *permutations([decimal(2), decimal(4), logical("big-decimal", "bytes"), "bytes"], 2),
        *permutations([decimal(2), "string"]),
        *permutations([fixed(2), fixed(4), fixed(2) | {"logicalType": "uuid"}], 2),
        (decimal(2, 12), decimal(2, 10)),
    ]:
        assert codes(place(old), place(new)) == ["LOGICAL_TYPE_MISMATCH"], (old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("long", MILLIS),
        (DATE, "long"),
        ("string", logical("uuid", "string")),
        (decimal(2, 10), decimal(2, 12)),
        (decimal(0), logical("decimal", "bytes") | {"precision": 10}),
        (logical("mine"), logical(["yours"])),
        (DATE, [MILLIS, DATE]),
        ([fixed(2, "a.Money"), fixed(4, "b.Money")], [fixed(4, "b.Money"), fixed(2, "a.Money")]),
    ],
)
def test_a_change_that_keeps_the_numbers_is_compatible(old, new):
    assert codes(old, new) == []


@pytest.mark.parametrize("level", ["BACKWARD", "FORWARD", "FULL_TRANSITIVE"])
@pytest.mark.parametrize(("old", "new"), [(decimal(2), decimal(4)), (MILLIS, MICROS)])
def test_only_the_lenient_policy_accepts_another_scale_or_unit(level, old, new):
    broker = Broker()
    broker.configure("a", compatibility=level)
    broker.register("a", order(old))
    assert broker.register("a", order(new)) == 409
    assert "Order.amount" in broker.message
    assert "LENIENT" in broker.message
    check = broker.ask("POST", "/compatibility/subjects/a/versions", {"schema": order(new)})
    assert check == {"is_compatible": False}
    broker.configure("a", compatibilityPolicy="LENIENT")
    assert broker.register("a", order("boolean")) == 409
    assert broker.register("a", order(new)) == (2, 2)


@pytest.mark.parametrize("direction", ["BACKWARD", "FORWARD", "FULL"])
def test_a_mixed_history_stays_usable_and_accepts_the_latest_scale(direction):
    broker = Broker()
    broker.configure("a", compatibility=f"{direction}_TRANSITIVE")
    broker.store("a", 1, order(decimal(2)))
    broker.store("a", 2, order(decimal(4)), version=2)
    assert broker.register("a", order(decimal(2))) == (1, 1)
    assert broker.ask("POST", "/subjects/a", {"schema": order(decimal(2))})["version"] == 1
    assert broker.register("a", order(decimal(2), NOTE)) == 409
    assert broker.register("a", order(decimal(6), NOTE)) == 409
    assert broker.register("a", order(decimal(4), NOTE)) == (3, 3)


def test_a_field_of_a_mixed_history_can_be_renamed_and_widened():
    broker = Broker()
    broker.configure("a", compatibility="BACKWARD_TRANSITIVE")
    broker.store("a", 1, order(decimal(2)))
    broker.store("a", 2, order(decimal(4)), version=2)
    assert broker.register("a", order(decimal(4, 12), name="sum", aliases=["amount"])) == (3, 3)


@pytest.mark.parametrize("between", [record(NOTE), order("long")])
def test_a_transitive_level_finds_a_change_of_unit_in_two_steps(between):
    broker = Broker()
    broker.configure("a", compatibility="BACKWARD_TRANSITIVE")
    broker.register("a", order(MILLIS))
    assert broker.register("a", between) == (2, 2)
    assert broker.register("a", order(MICROS, default=0)) == 409


def test_an_import_keeps_a_mixed_history():
    broker = Broker()
    broker.ask("PUT", "/mode/a", {"mode": "IMPORT"})
    assert broker.register("a", order(MILLIS), id=7, version=1) == (7, 1)
    assert broker.register("a", order(MICROS), id=8, version=2) == (8, 2)
