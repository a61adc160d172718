"""What is no part of a log is named, with what the next start does to it."""

from __future__ import annotations

import pytest

from storage.inspection.leftovers import leftover_files_of_directory, leftover_files_of_log

N = "00000000000000000005"
NORMAL = ["partition.metadata", f"{N}.log", f"{N}.index", f"{N}.timeindex", f"{N}.txnindex"]


def test_the_files_of_a_log_are_nothing_to_mention() -> None:
    assert not list(leftover_files_of_log(NORMAL, [5]))
    assert not list(
        leftover_files_of_directory(
            ["meta.properties", "stop.mark", ".lock", "checkpoints.lmdb", "orders-0"]
        )
    )


@pytest.mark.parametrize(
    ("name", "severity", "fate"),
    [
        ("00000000000000000009.index", "warning", "removed at the next start"),
        (f"{N}.log.deleted", "info", "removed at the next start"),
        (f"{N}.index.tmp", "info", "removed at the next start"),
        (f"{N}.log.cleaned", "info", "removed at the next start"),
        (f"{N}.index.swap", "info", "removed at the next start"),
        (f"{N}.log.swap", "info", "puts it in place"),
        ("leader-epoch-checkpoint", "info", "a file of Apache Kafka"),
        (f"{N}.snapshot", "info", "a file of Apache Kafka"),
        ("notes.txt", "info", "left alone"),
        ("quorum-state", "info", "a file of Apache Kafka"),
        (f"{N}-0000000001.checkpoint", "info", "a file of Apache Kafka"),
    ],
)
def test_in_a_log(name: str, severity: str, fate: str) -> None:
    ((found, named, message),) = leftover_files_of_log([*NORMAL, name], [5])
    assert (found.value, named) == (severity, name)
    assert fate in message


@pytest.mark.parametrize(
    ("name", "fate"),
    [
        ("orders-0.ab-delete", "removed at the next start"),
        ("orders-0.ab-stray", "never opened"),
        ("orders-0.ab-damaged", "copied from its leader again"),
        ("checkpoints.lmdb.damaged.2", "never opened again"),
        ("recovery-point-offset-checkpoint", "a file of Apache Kafka"),
        ("lost+found", "left alone"),
    ],
)
def test_in_a_directory(name: str, fate: str) -> None:
    ((_, named, message),) = leftover_files_of_directory([name])
    assert named == name
    assert fate in message


def test_many_of_a_kind_are_one_line() -> None:
    found = [f"0000000000000000000{number}.log.deleted" for number in range(5)]
    assert [line[1:] for line in leftover_files_of_log([*NORMAL, *found], [5])] == [
        ("*.deleted", "5 times: deleted; removed at the next start at the latest")
    ]
