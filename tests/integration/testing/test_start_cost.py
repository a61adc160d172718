"""Counts the work that takes most of the CPU time of a start: imports and compilations."""

import json
import subprocess
import sys

import pytest

from ottla.testing import Cluster
from tests.support.paths import existing_module

COUNTING_SERVER = """
import json, sys
report, compiled = sys.argv.pop(1), []

def count(event, arguments):
    if event == "compile" and "def __create_fn__" in str(arguments[0])[:30]:
        compiled.append(arguments)
    elif event == "os.fork":
        with open(report, "w") as file:
            json.dump([len(compiled), list(sys.modules)], file)

sys.addaudithook(count)
import ottla_server
ottla_server.main()
"""


def own(modules):
    return [one for one in modules if one.startswith(("broker", "controller", "storage", "ottla"))]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has a launcher")
def test_the_launcher_compiles_no_dataclass_and_loads_rare_handlers_only_to_share_them(
    tmp_path, monkeypatch
):
    report = tmp_path / "report"

    def start():
        with Cluster(brokers=1):
            return json.loads(report.read_text())

    with Cluster(brokers=1):  # fills the cache of a new checkout
        pass
    command = [sys.executable, "-Ic", COUNTING_SERVER, str(report)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    rare = existing_module("broker.api.handlers.elect_leaders")
    compiled, modules = start()
    assert compiled < 30  # over 450 without the cache
    assert len(own(modules)) < 800
    assert rare not in modules
    _, modules = start()
    assert rare in modules


def test_the_test_cluster_imports_neither_the_doctor_nor_the_codecs_of_records():
    program = "import sys, ottla.testing; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-Ic", program], text=True).split()
    for name in ("ottla.tools.local.doctor", "ottla.record.batch", "asyncio"):
        assert existing_module(name) not in modules
    assert len(own(modules)) < 120
