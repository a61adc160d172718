import sys

from broker.coordinators.groups.all_kinds import register_kind
from broker.coordinators.groups.group_coordinator import GroupSettings, GroupStateMachine
from broker.shares.lazy import load_share_kind

register_kind(load_share_kind)
machine = GroupStateMachine(GroupSettings())
assert "broker.shares.groups.kind" not in sys.modules
machine.replay(machine.decode(*map(bytes.fromhex, sys.argv[1:])))
assert machine.groups["g"].kind == "share"
assert "broker.shares.groups.kind" in sys.modules
