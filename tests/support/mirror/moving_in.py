"""The life of a link, from its creation through lost connections to its promotion."""

from __future__ import annotations

import contextlib

import confluent_kafka as ck

from tests.support.mirror.observer import assert_same_records, wait_copied
from tests.support.waiting import SECONDS_MAX, wait_until


def move_in(source, proxy, ottla, name, *other_topics):
    """`source` is an Observer. Its topic `name` has two partitions."""
    target, topics = ottla.observer, (name, *other_topics)
    group = {"group.id": name, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    producer = ck.Producer({**source.config, "transactional.id": name, "compression.type": "zstd"})
    producer.init_transactions(SECONDS_MAX)

    def begin():
        producer.begin_transaction()
        for number in range(20):
            producer.produce(name, f"{number:100}", partition=number % 2)
        assert producer.flush(SECONDS_MAX) == 0

    def wait_for_markers(count):
        ends = {(name, 0): 11 * count, (name, 1): 11 * count}
        wait_until(lambda: source.ends(name) == ends, "the markers", pause_seconds=0.1)

    begin()
    producer.commit_transaction(SECONDS_MAX)
    with contextlib.closing(ck.Consumer(source.config | group)) as member:
        member.subscribe([name])
        assert len(member.consume(20, SECONDS_MAX)) == 20
        member.commit(asynchronous=False)
        chosen = [word for topic in topics for word in ("--topic", topic)]
        ottla.well("mirror", "create", name, "--from", proxy.bootstrap, *chosen)
        for count, finish in enumerate(
            (producer.abort_transaction, producer.commit_transaction), 2
        ):
            begin()
            wait_copied(source, target, *topics)
            proxy.cut()
            finish(SECONDS_MAX)
            wait_for_markers(count)
        assert len(member.consume(5, SECONDS_MAX)) == 5
        member.commit(asynchronous=False)

    wait_copied(source, target, *topics)
    ottla.well("mirror", "status", name, "--wait")
    ottla.well("mirror", "verify", name)
    ottla.well("mirror", "promote", name, "--yes")
    assert_same_records(source, target, *topics)
    assert target.committed(name) == source.committed(name) != {}
    assert target.write(name, ["new"]) == [33]
    source.write(name, ["late"])
    warning = f"the mirror '{name}' has 1 record beyond the switch"
    wait_until(lambda: warning in ottla.log(1), "the late record", pause_seconds=0.1)
    ottla.well("mirror", "delete", name)
    assert "Traceback" not in ottla.log(1)
