"""A new user pastes the README's blocks, in their order, into zsh in a fresh clone.

The test needs the default ports, so nothing else may run beside it. It clones the last commit.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import pytest

from tests.readme.terminal import Terminal, ordinary_user
from tests.support.app.first_application import write_files
from tests.support.cluster.code_blocks import blocks
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("zsh", "git", "mvn", "java", "setsid")

SYSTEM_PATH = "/usr/local/bin:/usr/bin:/bin"
KEPT_VARIABLES = ("PIP_", "SSL_CERT_", "DOCKER_HOST")
"""They lead to the package index and to the Docker engine."""


@pytest.fixture
def home():
    """A home folder with a clone. pytest's own folders are closed to other users."""
    with tempfile.TemporaryDirectory(prefix="ottla-readme-") as name:
        subprocess.run(["git", "clone", "-q", ROOT, Path(name, "ottla")], check=True)
        yield Path(name)


@pytest.fixture
def terminal(home, engine):
    variables = {**os.environ, **engine}
    programs = home / ".local/bin"
    programs.mkdir(parents=True)
    shutil.copy(shutil.which("uv", path=f"{Path(sys.executable).parent}:{SYSTEM_PATH}"), programs)
    plugins = Path(variables.get("DOCKER_CONFIG", Path.home() / ".docker"), "cli-plugins")
    if plugins.exists():
        shutil.copytree(plugins, home / ".docker/cli-plugins")
    user = ordinary_user()
    subprocess.run(["chown", "-R", f"{user.pw_uid}:{user.pw_gid}", home], check=True)
    socket = variables.get("DOCKER_HOST", "/var/run/docker.sock").removeprefix("unix://")
    environment = {
        **{name: value for name, value in variables.items() if name.startswith(KEPT_VARIABLES)},
        "HOME": str(home),
        "PATH": f"{programs}:{SYSTEM_PATH}",
        "LANG": "C.UTF-8",
        "MAVEN_OPTS": f"-Duser.home={home}",
        "COMPOSE_PROJECT_NAME": home.name.replace("_", "-") + "0",
    }
    terminal = Terminal(home / "ottla", environment, groups=[os.stat(socket).st_gid])
    try:
        yield terminal
        terminal.paste("cd ~/ottla; make down; docker compose down -v --timeout 0")
    finally:
        terminal.close()


def test_each_block_works_as_pasted(home, terminal):
    readme = home / "ottla/README.md"
    waiting = blocks(readme, "sh")

    def paste(block):
        result = terminal.paste(block)
        assert result.failures == [], result.output
        return result.output

    def paste_next(words):
        block = waiting.pop(0)
        assert words in block
        # The engine of these tests has no image of Grafana.
        return paste(block.replace(" --profile dashboards", ""))

    assert "\nhello\n" in paste_next("make up")
    assert waiting.pop(0) == "make test\n"

    assert "127.0.0.1:9094" in paste_next("up -d --wait")
    wait_until(lambda: scraped_nodes() == 6, "Prometheus scrapes all nodes")
    paste("docker compose kill broker-1")
    check_commands_without_broker_1(terminal)
    paste_next("compose --profile dashboards down")

    assert re.search(r"Done: 3 partitions reassigned, [\d.]+ kB moved", paste_next("reassign"))
    assert re.search(r"^ *10000$", paste_next("ottla kill"), re.M)
    paste_next("make chaos")
    assert paste_next("spring-boot:run").count('"orderId":') == 10

    assert write_files(readme, readme.parent) == ["billing.py", "test_orders.py"]
    assert '{"order": 1}' in paste_next("ottla run")
    assert "orders.dlt" not in paste("ottla topic list")
    assert "1 passed" in paste_next("pytest")

    paste("deactivate; mkdir ../project; cd ../project; cp ../ottla/test_orders.py .")
    paste("python3.15 -m venv .venv; source .venv/bin/activate; pip install pytest confluent-kafka")
    paste_next("pip install")
    assert "1 passed" in paste("pytest")
    assert waiting == []


def scraped_nodes():
    with urllib.request.urlopen("http://localhost:9090/api/v1/targets", timeout=10) as response:
        return response.read().count(b'"health":"up"')


def check_commands_without_broker_1(terminal):
    status = terminal.paste("ottla status").output
    assert "127.0.0.1:9093" in status
    assert "127.0.0.1:9094" in status
    doctor = terminal.paste("ottla doctor")
    assert doctor.failures == [1]
    assert re.search(r"[Bb]roker 1\b", doctor.output)
    console = terminal.paste("ottla console --no-open")
    assert console.failures == []
    for output in (status, doctor.output, console.output):
        assert not re.search(r"http://broker-\d", output), "this machine cannot resolve that name"
    address = re.search(r"http://\S+", console.output)[0]
    with urllib.request.urlopen(address, timeout=60) as response:
        assert b"Ottla" in response.read()
