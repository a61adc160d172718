"""While one fault lasts, every partition serves librdkafka and aiokafka (rule 61). Needs root.

A producer with acks=1 loses only records from the start of the fault (rule 65).
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.benchmark.lasting_faults.clusters import Nodes, running
from tests.benchmark.lasting_faults.faults import FAULTS, Fault
from tests.benchmark.lasting_faults.play import create_topic, play
from tests.chaos.namespaces import Network


@pytest.fixture(scope="module")
def cluster() -> Iterator[tuple[Nodes, Network]]:
    with running("ottla") as started:
        create_topic()
        yield started


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_every_partition_serves_again_and_keeps_serving(
    cluster: tuple[Nodes, Network], fault: Fault
) -> None:
    outcome = play(fault, *cluster)
    assert not outcome.late_clients(fault), outcome.story
    assert not outcome.forbidden_losses, outcome.story
