"""What a node loads before it serves decides how quickly it starts and how much memory it needs."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.paths import existing_module, program_text

pytestmark = pytest.mark.process

ROLES = "import broker.node.node, broker.node.roles.broker, broker.node.roles.controller, sys"


@pytest.fixture(scope="module")
def loaded() -> list[str]:
    """The modules of a new process that has imported both roles."""
    program = f"{ROLES}; print(*sys.modules)"
    return subprocess.check_output([sys.executable, "-c", program], text=True).split()


@pytest.mark.slow
@pytest.mark.parametrize(
    "library",
    [
        "joserfc",
        "prometheus_client",
        "starlette",
        "uvicorn",
        "jinja2",
        "greenlet",
        "broker.mirror",
    ],
)
def test_a_node_loads_a_library_only_when_it_is_used(library: str, loaded: list[str]) -> None:
    assert "broker.node.node" in loaded
    assert existing_module(library) not in loaded


def test_a_node_without_a_controller_does_not_load_cryptography() -> None:
    """pysyncobj loads it in a controller."""
    program = "import broker.node.node, broker.node.roles.broker, sys; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert existing_module("cryptography") not in modules


@pytest.mark.slow
def test_the_handler_of_a_rare_api_is_loaded_when_it_is_used() -> None:
    program = (
        f"{ROLES}, broker.api.handlers as h\n"
        "named = lambda: [m for m in sys.modules if 'elect_leaders' in m]\n"
        "(row,) = [r for r in h.handlers(telemetry=False) if r.api_key == 43]\n"
        "print(named(), row.load().handle.__module__)"
    )
    found = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert found.stdout == "[] broker.api.handlers.elect_leaders\n"


@pytest.mark.slow
def test_nothing_is_left_to_load_when_an_upgrade_replaces_the_files() -> None:
    program = program_text(__file__, "start_imports_nothing_left_load.py")
    found = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert found.stdout == "set()\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "others"),
    [
        (
            "controller",
            ["broker.server.broker", "broker.api.handlers.produce", "ottla.record.batch"],
        ),
        ("broker", ["controller.quorum.raft_metadata_log", "controller.service", "pysyncobj"]),
    ],
)
def test_a_node_loads_only_its_roles(role: str, others: list[str]) -> None:
    others = [existing_module(name) for name in others]
    imports = f"import broker.node.node, broker.node.roles.{role}, sys"
    program = f"{imports}; print({{*{others}}} & {{*sys.modules}})"
    found = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert found.stdout == "set()\n"


def test_grpc_is_silenced_before_it_is_imported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("GRPC_VERBOSITY", raising=False)
    program = "import broker, os, sys; print(os.environ['GRPC_VERBOSITY'], 'grpc' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "NONE False\n"
