"""The image's user cannot write compiled code, so the build of the image must write it."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT, program_text

pytestmark = [pytest.mark.process, pytest.mark.slow]

START = program_text(__file__, "precompile_start.py")


def test_after_the_build_a_node_compiles_no_module_and_few_dataclasses(tmp_path: Path) -> None:
    python = [sys.executable, "-I", "-X", f"pycache_prefix={tmp_path}"]
    subprocess.run([*python, ROOT / "deploy/image/precompile.py"], check=True)
    compiled = subprocess.check_output([*python, "-B", "-c", START], text=True).splitlines()
    assert set(compiled) <= {"node", "dataclass"}
    assert len(compiled[compiled.index("node") :]) < 30  # over 450 without the cache
