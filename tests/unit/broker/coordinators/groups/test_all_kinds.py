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

PROGRAM = """
import sys
from broker.coordinators.groups.group_coordinator import GroupStateMachine, GroupSettings
from broker.coordinators.groups.all_kinds import register_kind
from broker.shares.lazy import load_share_kind
register_kind(load_share_kind)
machine = GroupStateMachine(GroupSettings())
assert "broker.shares.groups.kind" not in sys.modules
machine.replay(machine.decode(*{stored}))
assert machine.groups["g"].kind == "share"
assert "broker.shares.groups.kind" in sys.modules
"""


@pytest.mark.process
def test_a_new_process_loads_a_rare_kind_when_its_log_has_one() -> None:
    register_kind(load_share_kind)
    program = PROGRAM.format(stored=records.encode(TargetEpochRecord("g", 1, "share")))
    root = Path(records.__file__).parents[3]
    done = subprocess.run([sys.executable, "-c", program], cwd=root, check=False, timeout=60)
    assert done.returncode == 0
