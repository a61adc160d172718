"""The commands of docs/deploy/containers.md in a new clone, on a machine without the image."""

from __future__ import annotations

import json
import os
import select
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

from ottla.tools.local.ports import free_ports
from tests.compose.stack import BROKERS, CONTROLLERS, Stack
from tests.support.cluster.code_blocks import blocks
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.paths import ROOT

SECONDS_MAX = 800


def test_the_first_start_pulls_nothing_and_tls_can_follow(
    engine: Mapping[str, str], tmp_path: Path
) -> None:
    copy = 'git ls-files -coz --exclude-standard | tar -c --null -T - | tar -x -C "$0"'
    subprocess.run(["sh", "-c", copy, tmp_path], cwd=ROOT, check=True)
    first, with_tls, *_ = blocks(ROOT / "docs/deploy/containers.md", "sh")
    variables = {**engine, "OTTLA_IMAGE": ""}
    stack = Stack(f"ottla-first-{os.getpid()}", tuple(free_ports(7)), variables, folder=tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as registry:
        stack.image = f"127.0.0.1:{registry.getsockname()[1]}/ottla:latest"
        file = tmp_path / "docker-compose.yml"
        file.write_text(file.read_text("utf-8").replace("ottla:latest", stack.image), "utf-8")
        try:
            # The engine of these tests has no image of Grafana.
            lines = [line for line in first.splitlines() if "dashboards" not in line]
            stack.shell("\n".join(lines), seconds_max=SECONDS_MAX)
            stack.shell(with_tls, seconds_max=SECONDS_MAX)
            assert not select.select([registry], [], [], 0)[0], "the engine tried to pull"
            check_group_and_transaction(
                {
                    "bootstrap.servers": stack.outside,
                    "security.protocol": "SSL",
                    "ssl.ca.location": str(tmp_path / "ca.pem"),
                    "ssl.certificate.location": str(tmp_path / "alice.pem"),
                    "ssl.key.location": str(tmp_path / "alice.key"),
                }
            )
        finally:
            stack.remove()


@pytest.mark.parametrize(("image", "policy"), [("", "never"), ("own:1", "missing")])
def test_only_an_image_that_the_user_names_is_pulled(
    engine: Mapping[str, str], image: str, policy: str
) -> None:
    stack = Stack("ottla-policy", tuple(range(1, 8)), {**engine, "OTTLA_IMAGE": image})
    found = json.loads(stack.compose("--profile", "apply", "config", "--format", "json"))
    for name in (*BROKERS, *CONTROLLERS, "certificates", "format-controllers", "apply"):
        assert found["services"][name]["pull_policy"] == policy, name
