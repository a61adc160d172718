"""The projects in tests/projects pass their tests, beside a process that keeps one core busy."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

ROUNDS = int(os.environ.get("PROJECT_ROUNDS", "1"))
BUSY = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: sum(range(100_000))"
PLUGINS = ("ottla", "asyncio", "xdist")
"""The other plugins of this environment only take time."""


@pytest.fixture(scope="module", autouse=True)
def busy_core():
    with subprocess.Popen([sys.executable, "-c", BUSY], start_new_session=True) as process:
        yield
        process.kill()


@pytest.mark.parametrize("round_number", range(ROUNDS))
@pytest.mark.parametrize("workers", ["0", "2"])
@pytest.mark.parametrize("name", ["billing", "shop", "shipping"])
def test_the_project_passes(name, workers, round_number):
    folder = ROOT / "tests/projects" / name
    assert "ottla" not in (folder / f"{name}.py").read_text().lower()
    assert len((folder / "pytest.ini").read_text().splitlines()) <= 5
    assert not any("sleep" in file.read_text() for file in folder.glob("*.py"))
    options = [f"-p{plugin}" for plugin in (*PLUGINS, "no:cacheprovider")]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--disable-plugin-autoload", *options, "-n", workers],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr
