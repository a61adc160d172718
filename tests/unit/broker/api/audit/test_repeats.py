from __future__ import annotations

import dataclasses
import json

from broker.api.audit.audit_queue import DISTINCT_ENTRIES_MAX, ENTRIES_PER_CLIENT_MAX, RepeatCounter
from broker.api.audit.entry import AuditEntry

REFUSED = AuditEntry(
    "User:eve", None, "10.0.0.9", "CLIENTS", "FETCH", "READ", "TOPIC", "secret", 29
)


def named(number: int, principal: str = "User:eve") -> AuditEntry:
    return dataclasses.replace(REFUSED, resource_name=f"t{number}", principal=principal)


def test_equal_entries_become_one_line_with_their_number() -> None:
    repeats = RepeatCounter()
    for timestamp_ms in range(5_000, 5_900):
        assert repeats.note(REFUSED, timestamp_ms)
    other = dataclasses.replace(REFUSED, resource_name="other")
    repeats.note(other, 5_950)
    first, second = map(json.loads, repeats.take(1))
    assert (first["timestamp_ms"], first["resource_name"], first["count"]) == (5_000, "secret", 900)
    assert (second["timestamp_ms"], second["resource_name"]) == (5_950, "other")
    assert "count" not in second
    assert repeats.take(1) == []


def test_a_client_that_invents_names_does_not_push_out_others() -> None:
    repeats = RepeatCounter()
    noted = [repeats.note(named(number), 0) for number in range(10_000)]
    assert noted == [True] * ENTRIES_PER_CLIENT_MAX + [False] * (10_000 - ENTRIES_PER_CLIENT_MAX)
    assert repeats.note(named(0), 0)  # a known entry is still counted
    assert repeats.note(named(0, "User:bob"), 0)
    repeats.take(1)
    assert repeats.note(named(9_999), 0)


def test_the_number_of_entries_is_bounded_for_all_clients_together() -> None:
    repeats = RepeatCounter()
    noted = [
        repeats.note(named(0, f"User:{number}"), 0) for number in range(DISTINCT_ENTRIES_MAX + 1)
    ]
    assert noted.count(False) == 1
    assert len(repeats) == DISTINCT_ENTRIES_MAX
