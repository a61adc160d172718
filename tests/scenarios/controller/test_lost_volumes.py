"""Real nodes with controller.quorum.auto.join.enable, and their health routes."""

from __future__ import annotations

import json
from pathlib import Path

from tests.support.cluster.operating import read, write
from tests.support.cluster.services import Services
from tests.support.security.certificates import Authority
from tests.support.waiting import wait_until

RECORDS = [(number, number) for number in range(5)]


def fill(nodes: Services) -> None:
    nodes.user.well("topic", "create", "orders", "--partitions", "1")
    write(nodes, "orders", range(5))


def start(nodes: Services, *node_ids: int) -> None:
    for node_id in node_ids:
        nodes.start(node_id)
    for node_id in node_ids:
        nodes.wait_health(node_id, "ready")


def recover(nodes: Services, source: str, *broker_ids: int) -> None:
    """On node 1, with the inventories of the other nodes."""
    exported = "".join(
        nodes.user.well("recover", "export", "--config", str(nodes.write(one))).output
        for one in broker_ids
    )
    options = ("--config", str(nodes.write(1)), "--inventory", "-", "--execute")
    nodes.user.well("recover", source, *options, stdin=exported)


def test_three_nodes_lose_one_two_and_three_metadata_folders(tmp_path: Path) -> None:
    with Services(tmp_path, 3) as nodes:
        password = tmp_path / "password"
        password.touch(0o600)
        password.write_text("a long password")
        nodes.user.environment["OTTLA_ADD_USER"] = "first-admin"
        nodes.user.environment["OTTLA_ADD_USER_PASSWORD_FILE"] = str(password)
        nodes.start(1)
        wait_until(lambda: "READY=1" in nodes.notified[1])
        nodes.wait_logged(1, "no active controller among")
        assert "controller 2 does not respond" in str(nodes.notified[1])
        start(nodes, 2, 3)
        nodes.wait_health(1, "ready")
        events = [event for one in (1, 2, 3) for event in nodes.events(one)]
        assert [one for one in events if one["level"] not in ("info", "warning")] == []
        password.unlink()
        fill(nodes)
        # The second replica belongs to the audit log.
        wait_until(lambda: json.loads(nodes.wait_health(2, "ok-to-stop"))["replicas"] == 2)

        nodes.kill(1, loses="")
        refusal = nodes.wait_health(2, "ok-to-stop", 503, "broker 1 is in sync")
        assert "controller 1" in refusal
        assert "orders" not in refusal
        nodes.start(1, "--initialize")  # which the setting makes harmless
        nodes.wait_health(1, "serving?after=ready")
        nodes.wait_health(2, "ok-to-stop")

        nodes.kill(2, 3, loses="metadata")
        nodes.start(2)
        nodes.start(3)
        nodes.wait_health(3, "ready", 503, "'ottla recover controller' on controller 1")
        advice = nodes.wait_health(1, "ready", 503, "'ottla recover controller' on controller 1")
        assert "--join" not in advice
        assert nodes.get(1, "/health/serving?after=ready")[0] == 200
        assert nodes.get(3, "/health/serving")[0] == 503
        assert nodes.get(3, "/health/ok-to-stop")[0] == 200
        nodes.kill(1, 2, 3)
        recover(nodes, "controller", 2, 3)
        start(nodes, 1, 2, 3)

        nodes.kill(1, 2, 3, loses="metadata")
        for node_id in (1, 2, 3):
            nodes.start(node_id)
        advice = nodes.wait_health(1, "ready", 503, "controller 3 has data of an existing cluster")
        assert "ottla recover brokers" in advice
        nodes.kill(1, 2, 3)
        recover(nodes, "brokers", 2, 3)
        start(nodes, 1, 2, 3)
        assert read(nodes, "orders") == RECORDS
        assert "first-admin" in nodes.user.well("user", "list").output


def test_a_broker_keeps_its_logs_when_the_only_controller_returns_empty(tmp_path: Path) -> None:
    with Services(tmp_path, 2) as nodes:
        nodes.settings[1]["process.roles"] = ["controller"]
        for settings in nodes.settings.values():
            settings["default.replication.factor"] = 1
        start(nodes, 1, 2)
        fill(nodes)
        assert "only replica" in nodes.wait_health(2, "ok-to-stop")
        assert "run three controllers" in nodes.wait_health(1, "ok-to-stop")
        log = nodes.folder(2) / "log"
        wait_until(lambda: (log / "metadata.copy").exists())

        def segments() -> dict[Path, bytes]:
            return {file: file.read_bytes() for file in log.rglob("*.log")}

        before = segments()
        nodes.kill(1, loses="metadata")
        start(nodes, 1)
        assert "ottla recover brokers" in nodes.wait_health(2, "ready", 503, "unknown_quorum")
        nodes.kill(2)
        nodes.start(2)
        nodes.wait_health(2, "ready", 503, "unknown_quorum")
        assert segments() == before != {}
        nodes.kill(1, 2)
        recover(nodes, "brokers", 2)
        start(nodes, 1, 2)
        assert read(nodes, "orders") == RECORDS


def test_a_broker_serves_once_its_certificate_exists_and_covers_its_name(tmp_path: Path) -> None:
    with Services(tmp_path, 1) as nodes:
        nodes.settings[1] |= {
            "listeners": [f"SSL://{nodes.bootstrap}"],
            "ssl.certificate.location": str(tmp_path / "broker.pem"),
            "ssl.key.location": str(tmp_path / "broker.key"),
        }
        assert nodes.start(1).wait() == 2
        assert "broker.pem: it does not exist" in nodes.output(1)
        authority = Authority(tmp_path)
        authority.sign("broker", "DNS:other.test")
        nodes.start(1)
        nodes.wait_health(1, "ready", 200, "certificate_refused")
        nodes.wait_health(1, "serving", 503, "clients connect to 127.0.0.1 and refuse")
        authority.sign("broker", "IP:127.0.0.1")
        assert "certificate" not in nodes.wait_health(1, "serving") + nodes.wait_health(1, "ready")
