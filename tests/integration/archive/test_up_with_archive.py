"""`ottla up --archive`, and the commands that read the archive of a stopped cluster."""

from __future__ import annotations

import json

from tests.support.cluster.shell import User, first_port


def test_the_archive_is_remembered_and_can_be_read_without_the_cluster(tmp_path):
    user, backup = User(tmp_path), tmp_path / "backup"
    options = ("--detach", "--archive", "backup", "--archive-lag", "200ms")
    refused = user.ottla("up", "--port", first_port(3), "--archive", "s3://key:HIDDEN@bucket")
    assert "AWS_ACCESS_KEY_ID" in refused.error
    assert "HIDDEN" not in refused.error
    assert not list(tmp_path.glob("**/cluster.json"))
    try:
        user.well("up", "--brokers", "1", "--port", first_port(1), *options)
        user.well("up", *options)  # it runs as requested
        user.well("produce", "orders", stdin="hello\n")
        user.well("backup", "create", "first")
    finally:
        user.well("down")
    assert json.loads((tmp_path / ".ottla/cluster.json").read_text())["settings"] == {
        "ottla.archive.url": str(backup.resolve()),
        "ottla.archive.lag.max.ms": "200",
    }
    assert "is no copy of it" in user.ottla("up", "--detach", "--archive", "other").error
    user.well("down", "--delete")
    offline = ("--archive", "backup")
    assert "value 'hello'" in user.well("log", "dump", *offline, "--records", "orders").output
    assert "first" in user.well("backup", "list", *offline).output
    user.well("backup", "verify", *offline)
    lost = [file for file in backup.glob("*/data/*") if b"hello" in file.read_bytes()]
    for file in lost:
        file.unlink()
    damaged = user.ottla("backup", "verify", *offline)
    assert damaged.code == 1
    assert any(file.name in damaged.output + damaged.error for file in lost)
