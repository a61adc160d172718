"""Random commands keep the invariants of the cluster's state."""

from __future__ import annotations

from hypothesis import HealthCheck, settings

from tests.property.cluster_state_machine import (
    ClusterMachine,
)
from tests.support.examples import examples

TestClusterState = ClusterMachine.TestCase
TestClusterState.settings = settings(
    max_examples=examples(120),
    stateful_step_count=50,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
