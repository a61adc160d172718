"""`ottla backup` and `ottla restore` as a user runs them, with real brokers."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from broker.node.recovery.metadata_copy import COPY_FILE_NAME
from tests.support.cluster.local_user import user as user
from tests.support.cluster.shell import User, first_port
from tests.support.kafka.kafka_directories import KafkaFolder, batch


def test_a_topic_and_then_the_whole_cluster_return_from_the_archive(
    user: User, tmp_path: Path
) -> None:
    audit = tmp_path / "audit.log"
    options = ("--archive", "backup", "--brokers", "1")
    user.well("up", "--detach", *options, "--port", first_port(1), f"--set=audit.log.file={audit}")
    user.well("topic", "create", "orders")
    user.well("produce", "orders", stdin="a\nb\n")
    user.well("backup", "create", "two")
    user.well("produce", "orders", stdin="c\n")
    user.well("backup", "create", "three")
    assert "--as" in user.ottla("restore", "--topic", "orders").error
    assert "restored only into an empty one" in user.ottla("restore").error
    restored = user.well("restore", "--topic", "orders", "--as", "old", "--point", "two")
    assert "ottla consume old --to-end" in restored.output
    user.well("produce", "old", stdin="next\n")
    assert user.well("consume", "old", "--from-beginning", "-n", "3").output == "a\nb\nnext\n"
    assert user.well("backup", "release", "--json").json["topics"] == ["old"]
    user.well("down", "--delete")
    entries = [json.loads(line) for line in audit.read_text().splitlines()]
    calls = [(e["resource_name"], e["result"]) for e in entries if e["resource_type"] == "ARCHIVE"]
    assert sorted(set(calls)) == [
        ("/archive/create", "allowed"),
        ("/archive/release", "allowed"),
        ("/archive/restore", "allowed"),
        ("/archive/restore", "failed"),
    ]

    too_early = user.ottla("restore", *options, "--time", "2001-01-01T00:00Z")
    assert "no restore point" in too_early.error
    assert not (tmp_path / ".ottla").exists()
    user.well("restore", *options, "--port", first_port(1), "--point", "three")
    assert user.well("consume", "orders", "--from-beginning", "-n", "3").output == "a\nb\nc\n"
    assert user.well("backup", "verify", "--json").json["faults"] == []

    damaged = max(tmp_path.glob("backup/*/data/*"), key=lambda path: path.stat().st_size)
    damaged.write_bytes(b"")
    failed = user.ottla("backup", "verify", "--archive", "backup")
    assert (failed.code, damaged.name in failed.output) == (1, True)


def test_kafkas_directories_become_a_secure_cluster_that_is_backed_up(
    user: User, tmp_path: Path
) -> None:
    KafkaFolder(tmp_path / "kafka", 1).segment("orders-0", batch(7, b"a"), base_offset=7)
    command = ("restore", "--from-kafka", "kafka", "--archive", "backup", "--brokers", "1")
    assert "Not carried over:" in user.well(*command, "--dry-run").output
    assert [path.name for path in tmp_path.iterdir()] == ["kafka"]
    user.well(*command, "--secure", "--port", first_port(1))
    assert (
        user.well("consume", "orders", "--from-beginning", "-n", "1", "--json").json["offset"] == 7
    )
    user.well("backup", "create", "migrated")


def test_a_cluster_that_is_recovered_from_older_metadata_keeps_its_archive(
    user: User, tmp_path: Path
) -> None:
    node = tmp_path / ".ottla" / "node-1"
    user.well("up", "--detach", "--archive", "backup", "--brokers", "1", "--port", first_port(1))
    user.well("produce", "orders", stdin="a\n")
    user.well("backup", "create", "first")
    user.well("down")
    older = (node / "log" / COPY_FILE_NAME).read_bytes()
    user.well("up", "--detach")
    user.well("produce", "orders", stdin="b\n")
    user.well("backup", "create", "second")
    user.well("backup", "prune")
    user.well("down")
    shutil.rmtree(node / "metadata")
    (node / "log" / COPY_FILE_NAME).write_bytes(older)

    user.well("recover", "brokers", "--execute")
    user.well("up", "--detach")
    assert "take-over" in user.ottla("backup", "create", "third").error
    user.well("backup", "take-over", "--execute", "--yes")
    user.well("backup", "create", "third")
    points = user.well("backup", "list", "--json").json
    assert [point["name"] for point in points if point["name"]] == ["first", "second", "third"]
    user.well("backup", "verify")
