"""The effects of a turn, and the version at the start of a record."""

from __future__ import annotations

import pytest

from broker.coordinators.runtime.machine import DecisionEffects, DecisionTime, read_version
from ottla.core.errors import DecodeError


def test_a_turn_keeps_the_order_of_its_effects() -> None:
    turn: DecisionEffects[str] = DecisionEffects(DecisionTime(1, 2))
    turn.append("a")
    turn.append("b")
    turn.respond(7, "later")
    turn.respond(3, None)
    turn.note("why")
    assert turn.records == ["a", "b"]
    assert turn.responses == [(7, "later"), (3, None)]
    assert turn.notes == ["why"]


def test_a_record_begins_with_its_version() -> None:
    assert read_version(b"\0\x03rest") == 3


@pytest.mark.parametrize("data", [b"", b"\0"])
def test_data_without_a_version_is_damaged(data: bytes) -> None:
    with pytest.raises(DecodeError):
        read_version(data)
