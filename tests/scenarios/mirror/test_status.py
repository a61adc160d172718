"""What an operator sees of a link: status, verify, the doctor, metrics and the console."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import confluent_kafka as ck
import pytest

from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from tests.support.client.command_line import run_in_process
from tests.support.mirror.entries import entries
from tests.support.mirror.pair import Pair, Side, two_clusters
from tests.support.waiting import wait_until

GROUP = "<b>[red]\x1b[2J"


@pytest.fixture(scope="module")
def pair():
    with two_clusters(settings={"http.read.only": True}) as started:
        yield started


@pytest.fixture
def ottla(pair):
    def ottla(line, code=0, at=pair.target):
        done = run_in_process(*line.split(), "--bootstrap", at.bootstrap, code=code)
        return done.text + done.errors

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
    ottla("topic create late", at=source)
    shown = ottla("mirror verify old --timeout 0", 1)
    assert "late: the link selects it, but has no copy" in shown
    assert "orders-0: the copy lacks the offsets 3 to 4" in shown
    assert "partitions is 3 at the source, and 2 here" in shown
    assert "retention.ms is 123456789 at the source" in shown
    assert r"\x1b[2J' is 3 at the source, and 2 here" in shown

    ottla("topic delete orders", at=source)
    ottla("topic create orders --partitions 2", at=source)
    ottla("mirror resume old")
    assert "mirror failover old --topic orders" in ottla("mirror status --wait --timeout 60", 1)
    assert "is a stopped copy" in ottla("topic delete orders --dry-run")
    assert "the source has deleted it" in ottla("mirror verify old --timeout 0", 1)
    wait_until(lambda: 'ottla_node_problem{kind="mirror_stopped"} 1' in page("/metrics"))
    # The link selects all topics, so it would take those of later tests.
    ottla("mirror failover old --yes")
    ottla("mirror delete old")


def test_a_busy_secure_source_is_verified_with_the_rights_that_the_manual_names(tmp_path):
    rights = [
        (ResourceType.TOPIC, "*", Operation.READ),
        (ResourceType.TOPIC, "*", Operation.DESCRIBE_CONFIGS),
        (ResourceType.GROUP, "*", Operation.DESCRIBE),
        (ResourceType.CLUSTER, "kafka-cluster", Operation.DESCRIBE),
    ]
    with Side(1, secure=True) as source, Side(3) as target, source.admin() as admin:
        admin.set_password("link", 'open "sesame";')
        admin.create_acls(
            [
                Acl(kind, PatternType.LITERAL, name, "User:link", "*", right, AclPermission.ALLOW)
                for kind, name, right in rights
            ]
        )
        topic = source.fresh_topic(partitions=3)
        for index in range(3):
            source.observer.write(topic, [bytes(10_000)] * 300, index)
        admin.set_share_offsets("workers", {(topic, 1): 7})
        file = tmp_path / "client.properties"
        file.write_text(
            f"bootstrap.servers={source.bootstrap}\nsecurity.protocol=SASL_SSL\n"
            f"ssl.truststore.location={source.client_config['ssl.ca.location']}\n"
            "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=ScramLoginModule required \\\n"
            """  username="link" password='open "sesame";';\n"""
        )
        created = target.well("mirror", "create", "old", "--from-config", str(file), "--json")
        has_ended = threading.Event()

        def work():
            consumer = ck.Consumer({**source.observer.config, "group.id": "billing"})
            while not has_ended.wait(0.1):
                (offset,) = source.observer.write(topic, "a")
                consumer.commit(offsets=[ck.TopicPartition(topic, 0, offset)], asynchronous=False)
            consumer.close()

        with ThreadPoolExecutor(1) as pool:
            working = pool.submit(work)
            try:
                shown = target.well("mirror", "status", "old", "--wait", "--json")
                found = target.well("mirror", "verify", "old", "--timeout", "60", "--json").json
            finally:
                has_ended.set()
            working.result()
        assert found["equal_records"] > 900
        assert found["equal_group_offsets"] >= 1
        assert "sesame" not in created.output + shown.output + target.well("mirror", "list").output

        source.kill(1)
        target.kill(1)  # it runs the link
        with target.admin() as observer:
            wait_until(lambda: observer.mirror_status("old").problems)
        failed = target.ottla("mirror", "status")
        assert failed.code == 1
        assert f"The lag of 1 topic ({topic}) is unknown" in failed.output


def test_a_link_from_a_named_cluster_changes_only_what_an_update_names(
    pair, ottla, tmp_path, monkeypatch
):
    def stored():
        return next(one for one in json.loads(ottla("mirror list --json")) if one["name"] == "n")

    password = tmp_path / "password"
    password.touch(0o600)
    password.write_text("the first password")
    monkeypatch.chdir(tmp_path)
    with Side(1, secure=True) as source, source.admin() as admin:
        admin.set_password("link", "the first password")
        rights = ("all topic *", "all group *", "describe cluster kafka-cluster")
        admin.create_acls([*entries(*(f"allow link {one}" for one in rights))])
        (tmp_path / "client.toml").write_text(
            f"bootstrap = '{source.bootstrap}'\nuser = 'link'\npassword_file = 'password'\n"
            f"tls_ca = '{source.client_config['ssl.ca.location']}'\n"
        )
        for name in ("n1", "n2"):
            admin.create_topic(name, 1)
            source.observer.write(name, "abc")
        assert "(n1)" in ottla("mirror create n --from-cluster ./ --topic n? --exclude-topic n2")
        first = stored()
        assert (first["user"], first["tls"]) == ("link", True)
        assert "name a change" in ottla("mirror update n", 2)
        assert "keeps the offsets" in ottla("mirror update n --no-groups --dry-run")
        assert "Topics: n?, except n2" in ottla("mirror update n --throttle 2MB/s --no-rights")
        assert stored() == first | {"bytes_per_second": 2_000_000, "syncs_rights": False}

        password.write_text("the second password")
        assert "refused" in ottla("mirror update n --from-cluster ./", 1)
        admin.set_password("link", "the second password")
        ottla("mirror update n --from-password-file password")
        assert "password again" in ottla("mirror update n --from-user link", 1)
        ottla("mirror update n --from-user link --from-tls --from-password-file password")
        ottla("mirror update n --exclude-topic= --throttle 0 --rights")
        assert stored() == first | {"excluded_topics": []}
        Pair(source, pair.target).assert_equal("n1", "n2")
        ottla("mirror failover n --yes")
        ottla("mirror delete n")


def test_what_happens_at_the_source_after_a_promotion_is_reported(pair, ottla):
    topic = pair.source.fresh_topic("after", partitions=1)
    ottla(f"mirror create after --from {pair.source.bootstrap} --topic after*")
    ottla("mirror status after --wait --timeout 60")
    ottla("mirror promote after")
    offsets = itertools.count()
    with pair.source.admin() as admin:

        def is_listed():
            admin.set_offsets("forgotten", {(topic, 0): next(offsets)})
            return "forgotten" in ottla("mirror status after", None)

        wait_until(is_listed)
    pair.source.observer.write(topic, "a")
    wait_until(lambda: "1 record beyond" in ottla("mirror status after", None))
    assert "beyond the switch" in ottla("mirror delete after")
