"""The partition machine changes only through its `on_…` inputs: no other file writes into it."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import fields
from pathlib import Path

import pytest

from broker.replication.state.commit_waiters import LowWatermark
from broker.replication.state.partition_machine import PartitionMachine
from broker.replication.state.progress import FollowerProgress
from tests.support.paths import ROOT, matching

REPLICATION = matching("broker/replication/**/*.py")
OWNERS = matching(
    *(
        f"broker/replication/state/{name}.py"
        for name in ("commit_waiters", "partition_machine", "progress")
    )
)
STATE = {
    *PartitionMachine.__slots__,
    *LowWatermark.__slots__,
    *(field.name for field in fields(FollowerProgress)),
}
"""The attributes of the machine and of the objects that it hands out."""


def writes(source: str, *, through_machine: bool) -> Iterator[str]:
    """Statements that set, delete or index-assign an attribute of the machine.

    An object's writes to its own attributes (`self.x = …`) are its own affair. With
    `through_machine`, only targets that name the machine count: other packages have responses with
    fields of the same names.
    """
    if through_machine and "machine" not in source:
        return
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.Attribute | ast.Subscript) or isinstance(node.ctx, ast.Load):
            continue
        target = node.value if isinstance(node, ast.Subscript) else node
        if not isinstance(target, ast.Attribute) or target.attr not in STATE:
            continue
        path = ast.unparse(target).split(".")
        if path[:-1] == ["self"] or (through_machine and "machine" not in path[:-1]):
            continue
        yield f"line {node.lineno}: {ast.unparse(node)}"


def writes_in(path: Path, source: str) -> list[str]:
    return [] if path in OWNERS else [*writes(source, through_machine=path not in REPLICATION)]


@pytest.mark.slow
def test_no_other_file_writes_into_the_machine() -> None:
    found = {
        str(path.relative_to(ROOT)): written
        for path in matching("broker/**/*.py")
        if (written := writes_in(path, path.read_text()))
    }
    assert not found, "give the machine an on_… input for this"


def test_a_write_in_a_subpackage_of_replication_is_found() -> None:
    (path,) = matching("broker/replication/leader/subscription.py")
    assert writes_in(path, path.read_text() + "follower.log_end_offset = 0\n")


@pytest.mark.parametrize(
    "source",
    [
        "partition.machine.high_watermark = 5",
        "machine.high_watermark += 1",
        "self.partition.machine.low_watermark.saved = 0",
        "follower.asked = (1, 2)",
        "machine.followers[2] = progress",
        "del machine.followers[2]",
        "a, machine.role = 1, 2",
    ],
)
def test_a_write_is_found(source: str) -> None:
    assert [*writes(source, through_machine=False)]


@pytest.mark.parametrize(
    "source", ["end = machine.high_watermark", "self.role = 1", "partition.throttled = lists"]
)
def test_reads_and_writes_elsewhere_are_not_found(source: str) -> None:
    assert not [*writes(source, through_machine=False)]
