"""Any one damaged block is repaired if a replica has its bytes, whatever the history of the logs.

`REPAIR_SEEDS=2000 pytest tests/property/test_repair_by_checksum.py` plays more histories.
"""

import os
import random

import pytest

from broker.repair import log_source
from ottla.record.batch import iter_headers
from tests.support.broker.copied_logs import CopiedLogs
from tests.support.storage.blocks import small_blocks  # noqa: F401
from tests.support.storage.compaction import keyed
from tests.support.storage.damage import flip, overwrite, scrub, served
from tests.support.storage.disk import marker
from tests.support.storage.manifests import check_recorded

SEEDS = int(os.environ.get("REPAIR_SEEDS", "40"))
KNOWN_SEEDS = (81,)
"""The walk blames a batch in an intact block, which the other replicas have compacted away."""
STEPS = {"write": 40, "transact": 14, "end": 5, "compact": 7, "policy": 2, "move": 3, "other": 5}


def play_history(rng):
    """Return replicas after random steps. Some transactions may stay open."""
    logs, sequences, open_producers = CopiedLogs(), dict.fromkeys((7, 8, 9), 0), set()

    def records():
        keys = [b"k%d" % rng.choice([rng.randrange(4), rng.randrange(200)]) for _ in range(3)]
        values = [None, *(rng.randbytes(rng.randrange(50)) for _ in range(6))]
        return [(key, rng.choice(values)) for key in keys[: rng.randint(1, 3)]]

    logs.append(keyed((b"first", b"record")))
    for step in rng.choices([*STEPS], [*STEPS.values()], k=rng.randint(30, 110)):
        replica, producer_id = rng.randrange(len(logs.logs)), rng.choice([*sequences])
        if step == "write":
            logs.append(keyed(*records()))
        elif step == "transact":
            pairs, sequence = records(), sequences[producer_id]
            logs.append(
                keyed(*pairs, producer_id=producer_id, sequence=sequence, transactional=True)
            )
            sequences[producer_id] += len(pairs)
            open_producers.add(producer_id)
        elif step == "end":
            for producer_id in sorted(open_producers):
                logs.append(marker(producer_id, commit=rng.random() < 0.5))
            open_producers.clear()
        elif step == "compact":
            logs.compact(replica)
        elif step == "policy":
            logs.set_policy(rng.choice(["delete", "compact", "compact,delete"]))
        elif step == "move":
            logs.add_copy(replica)
            if len(logs.logs) > rng.randint(1, 3):
                logs.remove(rng.randrange(len(logs.logs) - 1))
        elif step == "other":
            logs.leader_epoch += 1
            logs.pass_time()
            logs.restart(replica)
    if rng.random() < 0.5:
        logs.set_policy("delete")
    logs.add_copy(rng.randrange(len(logs.logs)))
    logs.pass_time()
    return logs


def shared_blocks(logs):
    """Yield (replica, segment, position, bytes) of each block that another replica has too."""
    contents = [logs.content(replica) for replica in range(len(logs.logs))]
    for replica, log in enumerate(logs.logs):
        for segment in log.segments:
            position, blocks = 0, segment.checksums.blocks
            while position < segment.size:
                end = blocks.ceiling(position + 1)
                data = segment.file.pread(
                    (end.position if end else segment.size) - position, position
                )
                if sum(data in content for content in contents) > 1:
                    yield replica, segment, position, data
                position += len(data)


def damage(disk, path, position, data, rng):
    kind = rng.choice(["bit", "bits", "offset", "header", "zeros", "noise"])
    batch_position = position + rng.choice([at for at, _ in iter_headers(data)])
    if kind in ("bit", "bits"):
        for at in rng.sample(range(len(data)), 1 if kind == "bit" else 3):
            flip(disk, path, position + at, 1 << rng.randrange(8))
    elif kind == "offset":
        flip(disk, path, batch_position + 7, rng.randint(1, 7))
    elif kind == "header":
        flip(disk, path, batch_position + rng.randrange(27), 1 << rng.randrange(8))
    else:
        first = rng.choice([0, rng.randrange(len(data) - 30)])
        size = rng.choice([len(data) - first, rng.randint(30, len(data) - first)])
        overwrite(
            disk, path, position + first, rng.randbytes(size) if kind == "noise" else bytes(size)
        )


@pytest.mark.parametrize("seed", sorted({*range(SEEDS), *KNOWN_SEEDS}))
def test_a_block_that_another_replica_has_is_repaired_and_nothing_counts_as_lost(seed, monkeypatch):
    rng = random.Random(seed)
    logs = play_history(rng)
    if rng.random() < 0.5:  # as a source of release 0.6.0 responds
        monkeypatch.setattr(log_source, "may_be_compacted", lambda log, _: log.config.compacts)
    replica, segment, position, data = rng.choice([*shared_blocks(logs)])
    log, content = logs.logs[replica], logs.content(replica)
    end_offset, batches = log.log_end_offset, served(log)
    transactions = log.aborted_transactions(0, end_offset), log.producers.first_open_txn_offset()

    damage(logs.disks[replica], segment.file_path(".log"), position, data, rng)
    if rng.random() < 0.5:
        served(log)
    scrub(log, rng.choice([300, 1 << 20]))
    readable = served(log)
    assert readable.items() <= batches.items()
    assert not [name for name in logs.disks[replica].files() if name.endswith(".replaced")] or (
        len(data) == segment.size
    )

    assert logs.repair(replica) is None
    scrub(log)
    assert logs.content(replica) == content
    assert served(log) == batches
    assert (
        log.aborted_transactions(0, end_offset),
        log.producers.first_open_txn_offset(),
    ) == transactions
    logs.check_no_loss_is_reported(replica)
    if len(data) < segment.size:
        log.flush()
        check_recorded(log)
