from __future__ import annotations

import dataclasses
import json
import re
from pathlib import Path

import pytest

from broker.api.audit.entry import LINE_BYTES_MAX, TEXT_CHARACTERS_MAX, AuditEntry, truncate_text
from ottla.core.errors import ErrorCode

ENTRY = AuditEntry(
    "User:alice", "billing", "10.0.0.7", "CLIENTS", "CREATE_TOPICS", "CREATE", "TOPIC", "orders"
)


def test_a_line_has_its_keys_in_order_and_leaves_out_what_is_unknown() -> None:
    line = dataclasses.replace(ENTRY, client_id=None, change={"partitions": 3}).line(1_000, 2)
    assert line.decode() == (
        '{"timestamp_ms": 1000, "node_id": 2, "principal": "User:alice", "host": "10.0.0.7", '
        '"listener": "CLIENTS", "api": "CREATE_TOPICS", "operation": "CREATE", '
        '"resource_type": "TOPIC", "resource_name": "orders", "result": "allowed", '
        '"change": {"partitions": 3}}\n'
    )


@pytest.mark.parametrize(
    ("code", "result", "error"),
    [
        (0, "allowed", None),
        (ErrorCode.TOPIC_AUTHORIZATION_FAILED, "denied", "TOPIC_AUTHORIZATION_FAILED"),
        (ErrorCode.SASL_AUTHENTICATION_FAILED, "denied", "SASL_AUTHENTICATION_FAILED"),
        (ErrorCode.TOPIC_ALREADY_EXISTS, "failed", "TOPIC_ALREADY_EXISTS"),
        (9_999, "failed", "9999"),
        (ErrorCode.REQUEST_TIMED_OUT, "unknown", "REQUEST_TIMED_OUT"),
    ],
)
def test_the_result_follows_from_the_error_code(code: int, result: str, error: str | None) -> None:
    event = json.loads(dataclasses.replace(ENTRY, error=code).line(0, 1, count=7))
    assert (event["result"], event.get("error"), event["count"]) == (result, error, 7)


@pytest.mark.parametrize(
    "name", ['a"b\\', "a\nb\r\n", "\x00\x1b[31m\x7f", "é\u2028\u2029", "\ud800"]
)
def test_every_name_stays_text_in_one_line(name: str) -> None:
    line = dataclasses.replace(ENTRY, resource_name=name, client_id=name).line(0, 1)
    assert line.isascii()
    assert len(line.splitlines()) == 1
    assert not any(character < 0x20 for character in line[:-1])
    event = json.loads(line)
    assert (event["resource_name"], event["client_id"]) == (name, name)


def test_the_manual_describes_each_key_in_order() -> None:
    full = dataclasses.replace(
        ENTRY, error=7, reason="r", attempted_user="u", mechanism="m", change={"a": 1}
    ).line(0, 1, count=2)
    page = (Path(__file__).parents[5] / "docs/operate/audit-log.md").read_text("utf-8")
    table = page.partition("## Fields")[2].partition("\n\nFields without")[0]
    names = [name for row in re.findall(r"^\| (`.*?`) \|", table, re.M) for name in row.split(", ")]
    assert [name.strip("`") for name in names] == [*json.loads(full)]


def test_a_long_line_is_written_without_its_change() -> None:
    line = dataclasses.replace(ENTRY, change={"text": "x" * LINE_BYTES_MAX}).line(0, 1)
    assert json.loads(line)["change"] == "too long for this log"


def test_the_longest_names_fit_into_a_line() -> None:
    name = truncate_text("\x00" * 100_000)
    assert len(name) == TEXT_CHARACTERS_MAX + 1
    line = AuditEntry(name, name, "h" * 45, name, "API", "READ", "TOPIC", name).line(0, 1)
    assert len(line) <= LINE_BYTES_MAX
