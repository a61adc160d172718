"""Rare kinds are loaded by the first record or request that needs them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from broker.coordinators.groups import records
from broker.coordinators.groups.all_kinds import register_kind
from broker.coordinators.groups.modern.records import TargetEpochRecord
from broker.shares.lazy import load_share_kind
from tests.support.paths import program_text

PROGRAM = program_text(__file__, "all_kinds_main.py")


@pytest.mark.process
def test_a_new_process_loads_a_rare_kind_when_its_log_has_one() -> None:
    register_kind(load_share_kind)
    stored = [part.hex() for part in records.encode(TargetEpochRecord("g", 1, "share"))]
    root = Path(records.__file__).parents[3]
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, *stored], cwd=root, check=False, timeout=60
    )
    assert done.returncode == 0
