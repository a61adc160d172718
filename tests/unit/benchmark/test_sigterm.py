"""A benchmark that receives SIGTERM stops what it has started."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support.paths import ROOT, program_text

pytestmark = pytest.mark.process

BENCHMARK = program_text(__file__, "sigterm_benchmark.py")


def run_sample(folder, *arguments):
    package = folder / "tests/benchmark"
    package.mkdir(parents=True)
    shutil.copy(ROOT / "tests/benchmark/__init__.py", package)
    (package / "sample.py").write_text(BENCHMARK)
    return subprocess.run(
        [sys.executable, "-S", *arguments],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(folder)},
        capture_output=True,
        text=True,
        timeout=60,
    )


def test_a_benchmark_cleans_up_at_sigterm_even_if_another_one_follows(tmp_path):
    ended = run_sample(tmp_path, "-m", "tests.benchmark.sample")
    assert ended.stdout == "the nodes are stopped\n"
    assert ended.returncode != 0


def test_a_program_that_only_imports_a_benchmark_keeps_its_handler(tmp_path):
    ended = run_sample(tmp_path, "-c", "import tests.benchmark.sample")
    assert (ended.stdout, ended.stderr) == ("", "")
