"""The archive is a source for the history that it shares with the log."""

from broker.generated.repair_pb2 import DAMAGED, INTACT, MISSING, UNAVAILABLE, Read
from broker.repair.archive_source import read_archived
from controller.metadata.state import TopicRestore
from ottla.record.batch import iter_headers
from ottla.record.build import build_batch
from storage.archive.manifests import write_message
from storage.producers.state import DERIVED_ID_MIN
from tests.support.archive.tiered_broker import TieredBroker
from tests.support.in_loop import in_loop


async def archived(count):
    broker = TieredBroker()
    partition = broker.partition()
    for number in range(count):
        records = [(None, bytes(100), (), 1)]
        batch = build_batch(records, producer_id=7, producer_epoch=0, base_sequence=number)
        partition.append(memoryview(batch), acks=1)
    await broker.upload(partition)
    return broker, partition.usable_log


async def ask(broker, log, offset, epoch_ends=None, restore=None):
    read = Read(base_offset=offset, end_offset=offset + 1, epoch_ends=epoch_ends or {0: 1000})
    return await read_archived(broker.view, restore, log, read, allows_gaps=log.config.compacts)


@in_loop
async def test_batches_are_found_in_pages_and_in_extents():
    broker, log = await archived(400)
    assert broker.archived().extents[0].is_page
    for offset in (0, 4, 200, 399):
        copy = await ask(broker, log, offset)
        assert (copy.outcome, copy.batches) == (INTACT, log.read(offset, 1, end_offset=400).read())
    assert (await ask(broker, log, 400)).outcome == MISSING


@in_loop
async def test_another_history_a_lost_object_and_an_old_manifest_are_no_copies():
    broker, log = await archived(6)
    assert (await ask(broker, log, 4, {0: 4, 1: 6})).outcome == MISSING
    broker.store.objects.clear()
    assert (await ask(broker, log, 4)).outcome == DAMAGED
    broker.commit(is_seen=False)
    assert (await ask(broker, log, 4)).outcome == UNAVAILABLE


@in_loop
async def test_a_restored_topic_has_its_restore_point_with_the_new_producer_ids():
    broker, log = await archived(6)
    broker.topic.topic_id = b"s" * 16
    broker.commit()
    await write_message(broker.store, "point", broker.manifest)
    assert (await ask(broker, log, 4)).outcome == MISSING
    copy = await ask(broker, log, 4, restore=TopicRestore(log.topic_id, "point", b"s" * 16, True))
    assert [header.producer_id for _, header in iter_headers(copy.batches)] == [7 | DERIVED_ID_MIN]
