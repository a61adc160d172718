"""What an operator sees of a link: status, verify, the doctor, metrics and the console."""

from urllib.request import urlopen

import confluent_kafka as ck
import pytest

from ottla.cli.main import run
from tests.support.mirror.pair import two_clusters
from tests.support.waiting import wait_until

GROUP = "<b>[red]\x1b[2J"


@pytest.fixture(scope="module")
def pair():
    with two_clusters(settings={"http.read.only": True}) as started:
        yield started


@pytest.fixture
def ottla(pair, capsys):
    def ottla(line, code=0, at=pair.target):
        ended = run([*line.split(), "--bootstrap", at.bootstrap])
        text = "".join(capsys.readouterr())
        assert code in (None, ended), text
        return text

    return ottla


def test_a_link_is_shown_while_it_follows_is_paused_and_stops(pair, ottla):
    source = pair.source

    def page(path):
        with urlopen(f"http://{pair.target.http_address(1)}{path}", timeout=60) as response:
            return response.read().decode()

    assert "copies no other cluster" in page("/console/mirrors")
    assert "has no link" in ottla("mirror status", 1)
    ottla("topic create orders --partitions 2", at=source)
    source.observer.write("orders", "abc")
    producer = ck.Producer({**source.observer.config, "transactional.id": "till"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"open", partition=1)
    assert producer.flush(60) == 0
    consumer = ck.Consumer({**source.observer.config, "group.id": GROUP})
    consumer.commit(offsets=[ck.TopicPartition("orders", 0, 1)], asynchronous=False)

    assert "1 topic (orders)" in ottla(f"mirror create old --from {source.bootstrap}")
    shown = ottla("mirror status old --wait --max-lag 0 --timeout 60")
    assert "100%  lag: 0 records" in shown
    assert "till" in shown
    assert "4 records and 1 group offset, in 2 partitions" in ottla(
        "mirror verify old --timeout 60"
    )
    assert "read-only copy by the link 'old'" in ottla("topic describe orders")
    assert "It refuses writes" in page("/console/topics/orders")
    assert ottla("txn find-hanging --older-than 0 --json").strip() == "[]"
    wait_until(lambda: 'ottla_mirror_lag_records{link="old"} 0' in page("/metrics"))
    assert "open_transaction_silent_seconds 0.0\n" in page("/metrics")

    consumer.commit(offsets=[ck.TopicPartition("orders", 0, 2)], asynchronous=False)
    wait_until(lambda: r"<b>[red]\x1b[2J" in ottla("mirror status", None))
    assert r"&lt;b&gt;[red]\x1b[2J" in page("/console/mirrors")

    ottla("mirror pause old")
    source.observer.write("orders", "de")
    assert "The lag of 1 topic (orders) is unknown" in ottla("mirror status --wait", 3)
    wait_until(lambda: "ottla_mirror_lag_records{" not in page("/metrics"))
    assert "the mirror 'old' is paused" in ottla("doctor", 1)
    consumer.commit(offsets=[ck.TopicPartition("orders", 0, 3)], asynchronous=False)
    consumer.close()
    producer.abort_transaction(60)
    ottla("topic add-partitions orders --total 3", at=source)
    ottla("config set --topic orders retention.ms=123456789", at=source)
    shown = ottla("mirror verify old --timeout 0", 1)
    assert "orders-0: the copy lacks the offsets 3 to 4" in shown
    assert "partitions is 3 at the source, and 2 here" in shown
    assert "retention.ms is 123456789 at the source" in shown
    assert r"\x1b[2J' is 3 at the source, and 2 here" in shown

    ottla("topic delete orders", at=source)
    ottla("topic create orders --partitions 2", at=source)
    ottla("mirror resume old")
    assert "mirror failover old --topic orders" in ottla("mirror status --wait --timeout 60", 1)
    assert "the source has deleted it" in ottla("mirror verify old --timeout 0", 1)
    wait_until(lambda: 'ottla_node_problem{kind="mirror_stopped"} 1' in page("/metrics"))
