"""Nodes find Ottla where their parent found it. tests/package tries the real installers."""

import subprocess
import sys
import sysconfig

from tests.support.paths import ROOT, program_text

PROGRAM = program_text(__file__, "module_path_main.py")


def write_modules(folder, *names):
    for name in names:
        (folder / f"{name}.py").write_text("raise SystemExit(f'{__file__} was imported')\n")


def test_a_cluster_starts_from_folders_that_were_added_at_run_time(tmp_path):
    """Children lost such folders in Pylons/hupper#25 and NVIDIA/NVFlare#1695."""
    write_modules(tmp_path, "broker", "controller", "storage", "grpc", "uvloop", "asyncio")
    folders = [sysconfig.get_path("purelib"), ROOT / "clients", ROOT / "deploy/package"]
    command = [sys._base_executable, "-c", PROGRAM, *folders]
    environment = {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, check=False, timeout=90)
    assert done.returncode == 0


def test_the_servers_packages_precede_those_on_pythonpath(tmp_path):
    write_modules(tmp_path, "broker", "controller", "storage")
    program = "import ottla_server; ottla_server.add_to_path(); import broker, storage"
    environment = {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, check=False)
    assert done.returncode == 0
