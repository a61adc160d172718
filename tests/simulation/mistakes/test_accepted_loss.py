"""What the checks still demand where the manual allows a loss."""

from __future__ import annotations

from dataclasses import replace
from unittest import mock

import pytest

from ottla.record.build import build_batch
from tests.simulation.clients import Client
from tests.simulation.ledger import Ledger, Violation
from tests.simulation.mistakes import world as world_module
from tests.simulation.mistakes.acknowledged import Receipt, read_served
from tests.simulation.mistakes.world import MistakeWorld
from tests.simulation.records import Batch, Key, PartitionLedger
from tests.simulation.settings import MISTAKES_FROM, settings_of

KEY = (bytes(16), 0)


@pytest.mark.parametrize("mistake", ["loss accepted too early", "old directories"])
def test_an_accepted_loss_does_not_excuse_an_empty_partition(mistake: str) -> None:
    settings = replace(settings_of(MISTAKES_FROM), mistakes=(mistake,), calm_share=0.0)
    world = MistakeWorld(0, settings)

    async def read(client: Client, key: Key) -> set[Receipt]:
        return set() if world.may_lose else await read_served(client, key)

    with (
        mock.patch.object(world_module, "read_served", read),
        pytest.raises(Violation, match="are not served"),
    ):
        world.run()


def ledger_with_one_batch() -> tuple[Ledger, list[str]]:
    """The leader of epoch 1 has written two records with the CRC 7. They are not committed."""
    failures: list[str] = []
    ledger = Ledger(failures.append)
    partition = ledger.partitions[KEY] = PartitionLedger("t-0", durable=False)
    partition.leader_epoch, partition.leaders[1] = 1, mock.Mock()
    partition.written[1, 0] = Batch(0, 2, 1, 7, -1, -1, -1)
    return ledger, failures


def test_after_an_accepted_loss_a_consumer_may_read_only_what_a_leader_wrote() -> None:
    ledger, failures = ledger_with_one_batch()
    ledger.has_one_history = False
    ledger.consumed(*KEY, 0, bytes(build_batch([(None, b"unknown", (), 0)])))
    assert len(failures) == 1


def test_acks_1_names_an_offset_at_which_a_leader_wrote_the_batch() -> None:
    ledger, failures = ledger_with_one_batch()
    ledger.acknowledge_by_leader(*KEY, base=2, crc=7)
    assert len(failures) == 1


@pytest.mark.parametrize("is_replaced", [False, True])
def test_lost_records_of_acks_1_are_counted_and_need_a_replaced_leader(is_replaced: bool) -> None:
    ledger, failures = ledger_with_one_batch()
    ledger.acknowledge_by_leader(*KEY, base=0, crc=7)
    ledger.partitions[KEY].leader_epoch += is_replaced
    ledger.check_all()
    assert (ledger.lost_by_leader, bool(failures)) == (2, not is_replaced)
