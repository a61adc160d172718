"""Failover, reversal and the switch back between two clusters."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from ottla.client.configs import ConfigResource, ResourceKind
from ottla.protocol.calls.mirror_switch import SwitchError
from tests.support.mirror.pair import two_clusters
from tests.support.mirror.switching import (
    assert_read_only,
    mirrored,
    open_transaction,
    refusal,
    reverse,
    states,
    status,
    values,
)
from tests.support.waiting import SECONDS_MAX, wait_until


def register(side, kind):
    client = SchemaRegistryClient(side.schema_registry_config)
    return client.register_schema(kind, Schema(f'"{kind}"', "AVRO"))


def subjects(side):
    return set(SchemaRegistryClient(side.schema_registry_config).get_subjects())


def commit(side, group, topic, offset):
    with side.admin() as admin:
        admin.set_offsets(group, {(topic, 0): offset})


def wait_committed(side, group, topic, offset):
    wait_until(lambda: side.observer.committed(group).get((topic, 0)) == offset)


def fail_over(side, link):
    with side.admin() as admin:
        return admin.fail_over_mirror(link)


def test_a_standby_takes_over_the_former_source_follows_and_the_clients_switch_back():
    with two_clusters(3, 3) as pair:
        east, west, back = pair.source, pair.target, pair.reversed()
        equal, longer = east.fresh_topic("equal", partitions=3), east.fresh_topic("longer")
        for topic in (equal, longer):
            east.observer.write(topic, "abc")
            commit(east, "billing", topic, 1)
        register(east, "int")
        pair.create("main")
        pair.wait_copied(equal, longer, "_schemas")
        wait_committed(west, "billing", longer, 1)
        west.well("mirror", "pause", "main")
        east.observer.write(longer, "XY")
        commit(east, "billing", equal, 3)
        commit(east, "billing", longer, 5)
        register(east, "float")
        east.kill_all()

        west.well("mirror", "failover", "main")
        new = west.fresh_topic("new")
        for topic in (equal, longer, new):
            west.observer.write(topic, "de")
            commit(west, "billing", topic, 2)
        register(west, "long")
        east.start_all()
        wait_until(lambda: "beyond the switch" in str(status(west, "main").problems))

        assert subjects(east) == {"int", "float"}
        command = ("mirror", "reverse", "main", "--from", west.bootstrap)
        refused = east.ottla(*command)
        assert refused.code == 1
        assert "offsets 3 to 4 of partition 0" in refused.error
        assert east.well("mirror", "list", "--json").json == []
        with east.admin() as admin:
            topic_id = admin.describe_topic(equal).topic_id
            east.well(*command, "--set-aside")
            assert admin.describe_topic(equal).topic_id == topic_id
        back.assert_equal(equal, longer, new, "_schemas")
        assert values(east, f"diverged-1.{longer}") == b"abcXY"
        for topic in (equal, longer, new):
            assert_read_only(east, topic)
            wait_committed(east, "billing", topic, 2)
        wait_until(lambda: subjects(east) == {"int", "long"})
        with pytest.raises(SchemaRegistryError):
            register(east, "string")
        wait_until(lambda: "is reversed" in str(status(west, "main").notes))
        found = status(west, "main")
        assert not found.problems
        assert not found.clients

        east.well("mirror", "promote", "main")
        assert east.observer.write(equal, "f") == [5]
        register(east, "string")
        commit(east, "billing", equal, 6)
        assert not west.well("mirror", "reverse", "main", "--json").json["diverged"]
        pair.assert_equal(equal, longer, new, "_schemas")
        wait_committed(west, "billing", equal, 6)
        wait_until(lambda: subjects(west) == {"int", "long", "string"})
        assert_read_only(west, equal)

        with west.admin() as admin, ThreadPoolExecutor(1) as pool:
            promoting = pool.submit(admin.promote_mirror, "main")
            status(west, "main")
            west.kill(min(west.node_ids))  # it runs the link
            promoting.result()
        assert west.observer.write(equal, "g") == [6]


def test_no_transaction_hangs_after_a_failover_and_the_report_survives_restarts(mirror_pair):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    open_transaction(source, "done", name).commit_transaction(SECONDS_MAX)
    wait_until(lambda: source.observer.ends(name)[name, 0] == 5)
    producer = open_transaction(source, "open", name)
    with source.admin() as admin:
        ids = {one.transactional_id: one.producer_id for one in admin.list_transactions()}
    mirror_pair.wait_copied(name)
    source.kill_all()
    try:
        target.kill_all()
        target.start_all()
        assert f"ottla mirror failover {name}" in refusal(target, name)
        plan = target.well("mirror", "failover", name, "--dry-run").output
        assert f"producer {ids['open']} from offset 5 is aborted" in plan
        assert_read_only(target, name)
        (topic,) = fail_over(target, name).topics
        assert (topic.end_offsets, topic.source_end_offsets) == ((6, 0), (None, None))
        assert topic.doubtful_producer_ids == (ids["done"],)
        target.observer.write(name, "d")
        assert values(target, name) == b"abcTd"
        target.kill_all()
        target.start_all()
        assert fail_over(target, name).topics == (topic,)
    finally:
        source.start_all()
    wait_until(lambda: "both clusters accept writes" in str(status(target, name).problems))
    assert reverse(mirror_pair, name).continued == (name,)
    producer.abort_transaction(SECONDS_MAX)
    mirror_pair.reversed().assert_equal(name)


def test_a_failover_does_not_wait_for_a_source_that_hangs(mirror_pair):
    name, (node_id,) = mirrored(mirror_pair), mirror_pair.source.node_ids
    mirror_pair.source.pause(node_id)
    try:
        (topic,) = fail_over(mirror_pair.target, name).topics
    finally:
        mirror_pair.source.resume(node_id)
    assert topic.end_offsets == topic.source_end_offsets == (3, 0)


def test_a_stopped_topic_is_not_promoted_but_fails_over(mirror_pair):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    with source.admin() as admin:
        admin.delete_topic(name)
        admin.create_topic(name, 2)
    source.observer.write(name, "XYZ")
    wait_until(lambda: states(target, name) == {"stopped"})
    assert "is stopped" in refusal(target, name)
    assert fail_over(target, name).topics[0].stop_reason
    assert values(target, name) == b"abc"
    with pytest.raises(SwitchError, match="not a copy of this one"):
        reverse(mirror_pair, name)


def test_a_late_failover_keeps_the_only_copy_until_the_operator_lets_it_expire():
    with two_clusters(settings={"log.retention.check.interval.ms": "200"}) as pair:
        settings, target = {"retention.ms": "10000"}, pair.target
        name = mirrored(pair, **settings)
        pair.source.kill_all()
        target.kill_all()
        target.start_all()
        ordinary = target.fresh_topic(settings=settings)
        target.observer.write(ordinary, "younger")
        wait_until(lambda: not target.observer.records(ordinary).get(0))
        command = f"config set retention.ms=10000 --topic {name}"
        assert command in target.well("mirror", "failover", name).output
        assert command in target.well("mirror", "failover", name).output
        assert values(target, name) == b"abc"
        target.well(*command.split())
        wait_until(lambda: not target.observer.records(name).get(0))


def test_a_log_that_is_set_aside_stays_readable_and_nothing_in_it_expires(mirror_pair):
    source, target = mirror_pair.source, mirror_pair.target
    name = mirrored(mirror_pair, **{"retention.ms": "3600000", "ottla.deletion.protection": "true"})
    target.well("mirror", "pause", name)
    open_transaction(source, name, name)
    source.observer.write(name, "X")
    report = fail_over(target, name)
    assert report.topics[0].missing_records == 2
    assert "still responds" in report.notes[0]
    target.observer.write(name, "de")  # both logs have the same length
    done = reverse(mirror_pair, name, sets_aside=True)
    source.kill_all()
    source.start_all()
    assert reverse(mirror_pair, name) == done
    aside = done.diverged[0].aside_name
    assert values(source, aside) == b"abcX"
    with source.admin() as admin:
        entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, aside))
    settings = {one.name: one.value for one in entries}
    assert settings["retention.ms"] == settings["retention.bytes"] == "-1"
    assert int(settings["min.compaction.lag.ms"]) == 2**63 - 1
    mirror_pair.reversed().assert_equal(name)


@pytest.mark.parametrize("has_expired", [False, True])
def test_a_former_source_copies_what_it_has_deleted_unless_that_expired(mirror_pair, has_expired):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    fail_over(target, name)
    with source.admin() as admin:
        admin.delete_records({(name, 0): 3})
    if has_expired:
        target.well("config", "set", "retention.ms=1", "--topic", name)
        assert reverse(mirror_pair, name).continued == (name,)
    else:
        with pytest.raises(SwitchError, match="that the other one keeps"):
            reverse(mirror_pair, name)
        reverse(mirror_pair, name, sets_aside=True)
        mirror_pair.reversed().wait_copied(name)
        assert values(source, name) == b"abc"


def test_two_clusters_never_follow_each_other(mirror_pair):
    name = mirrored(mirror_pair)
    for pair in (mirror_pair, mirror_pair.reversed()):
        with pytest.raises(SwitchError, match="still follows this one"):
            reverse(pair, name)
        with pair.target.admin() as admin:
            admin.promote_mirror(name)
        with pytest.raises(SwitchError, match="send this command to the former source"):
            reverse(pair.reversed(), name)
        assert reverse(pair, name).continued == (name,)
        with pytest.raises(SwitchError):
            reverse(pair.reversed(), name)
        pair.target.observer.write(name, "d")
        assert_read_only(pair.source, name)


def test_secure_clusters_switch_and_switch_back_by_the_steps_of_the_manual():
    with two_clusters(secure=True) as pair:
        east, west, denial = pair.source, pair.target, ("User:*", "write", "topic:*")
        topic = east.fresh_topic()
        east.observer.write(topic, "a")
        west.well("mirror", "create", "main", "--from-cluster", str(east.directory))
        east.well("acl", "deny", *denial)
        west.well("mirror", "promote", "main")
        west.observer.write(topic, "b")
        done = east.well("mirror", "reverse", "main", "--from-cluster", str(west.directory))
        assert "Before you switch back" in done.output
        assert "denies Write" in refusal(east, "main")
        east.well("acl", "remove", *denial, "--deny")
        east.well("mirror", "status", "main", "--wait")
        east.well("mirror", "promote", "main")
        west.well("mirror", "reverse", "main")
        assert east.observer.write(topic, "c") == [2]
        pair.assert_equal(topic)
        secret = west.client_config["sasl.password"].encode()
        assert not [one for one in east.directory.glob("*/*.log") if secret in one.read_bytes()]


def test_a_primary_that_is_rolled_back_to_a_standby_is_reported(tmp_path):
    with two_clusters() as pair:
        east, west, name = pair.source, pair.target, mirrored(pair)
        node, snapshot = west.directory / "node-1", tmp_path / "snapshot"
        west.stop_all()
        shutil.copytree(node, snapshot)
        west.start_all()
        west.well("mirror", "status", name, "--wait")
        west.well("mirror", "promote", name)
        reverse(pair, name)
        east.well("mirror", "status", name, "--wait")

        west.stop_all()
        shutil.rmtree(node)
        shutil.copytree(snapshot, node)
        west.start_all()
        wait_until(lambda: "neither accepts writes" in str(status(east, name).problems))

        east.well("mirror", "failover", name)
        assert east.observer.write(name, "d") == [3]
        pair.assert_equal(name)
        wait_until(lambda: not status(east, name).problems, lambda: status(east, name).problems)
