"""`ottla mirror promote` between two clusters."""

import itertools

import confluent_kafka as ck
import pytest

from tests.support.mirror.switching import (
    assert_read_only,
    mirrored,
    open_transaction,
    refusal,
    repeating,
    states,
    status,
    values,
)
from tests.support.waiting import SECONDS_MAX, wait_until


def test_a_promotion_includes_the_topics_partitions_and_offsets_of_the_last_moment(mirror_pair):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    assert "Would open 1 topic" in target.well("mirror", "promote", name, "--dry-run").output
    assert_read_only(target, name)
    with source.admin() as there, target.admin() as here:
        there.set_offsets(name, {(name, 0): 1})
        there.create_partitions(name, 3)
        new = source.fresh_topic(name, partitions=1)
        source.observer.write(name, "de", partition=2)
        source.observer.write(new, "f")
        there.set_offsets(name, {(name, 0): 3, (new, 0): 1})
        report = here.promote_mirror(name)
    assert {one.name: one.end_offsets for one in report.topics} == {name: (3, 0, 2), new: (1,)}
    assert target.observer.committed(name) == {(name, 0): 3, (new, 0): 1}
    assert target.observer.write(name, "g", partition=2) == [2]
    assert "made before" in target.well("mirror", "promote", name).output


def test_a_promotion_waits_for_a_half_written_transaction_and_names_its_producer(mirror_pair):
    name, target = mirrored(mirror_pair), mirror_pair.target
    other = mirror_pair.source.fresh_topic(name)
    producer = open_transaction(mirror_pair.source, "teller", name, other)
    refused = target.ottla("mirror", "promote", name)
    assert refused.code == 1
    assert "a transaction is open" in refused.error
    assert "producer 'teller'" in refused.error
    assert states(target, name) == {"mirroring"}
    producer.commit_transaction(SECONDS_MAX)
    target.well("mirror", "promote", name)
    assert (values(target, name), values(target, other)) == (b"abcT", b"T")


def test_a_topic_that_is_still_written_is_refused_and_another_is_promoted_alone(mirror_pair):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    busy = source.fresh_topic(name)
    producer = ck.Producer(source.client_config)
    with repeating(lambda: (producer.produce(busy, "x"), producer.flush(SECONDS_MAX))):
        assert f"still receives records in 1 topic ({busy})" in refusal(target, name)
        assert states(target, name) == {"mirroring"}
        target.well("mirror", "promote", name, "--topic", name)
    assert target.observer.write(name, "d") == [3]
    assert_read_only(target, busy)
    mirror_pair.assert_equal(busy)
    assert f"Opened 1 topic ({busy})" in target.well("mirror", "promote", name).output


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_trial_read_does_not_make_a_group_skip_records(mirror_pair, has_moved):
    name, target = mirrored(mirror_pair), mirror_pair.target
    with mirror_pair.source.admin() as there, target.admin() as here:
        here.set_offsets(name, {(name, 0): 3})
        there.set_offsets(name, {(name, 0): 1})
        assert "--keep-offsets" in target.ottla("mirror", "promote", name, "--dry-run").error
        assert f"group '{name}' has consumed here" in refusal(target, name)
        if not has_moved:
            here.delete_groups([name])
    target.well("mirror", "promote", name, *["--keep-offsets"] * has_moved)
    assert target.observer.committed(name) == {(name, 0): 3 if has_moved else 1}


def test_a_promotion_names_what_the_link_leaves_out(mirror_pair):
    name, other = mirrored(mirror_pair), mirror_pair.source.fresh_topic("a")
    mirror_pair.target.well("mirror", "update", name, "--exclude-group", "billing")
    output = mirror_pair.target.well("mirror", "promote", name).output
    assert other in output
    assert "excludes the groups billing" in output


def test_a_group_that_still_commits_is_named(mirror_pair):
    name, offsets = mirrored(mirror_pair), itertools.count()
    with (
        mirror_pair.source.admin() as admin,
        repeating(lambda: admin.set_offsets(name, {(name, 0): next(offsets)})),
    ):
        assert f"group '{name}' still commits" in refusal(mirror_pair.target, name)


def test_a_consumer_that_has_yet_to_commit_is_named_unless_members_are_allowed(mirror_pair):
    name, target = mirrored(mirror_pair), mirror_pair.target
    settings = {"group.id": name, "client.id": "billing", "enable.auto.commit": False}
    consumer = ck.Consumer({**mirror_pair.source.client_config, **settings})
    try:
        consumer.subscribe([name])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment())
        assert "billing at 127.0.0.1" in refusal(target, name)
        done = target.well("mirror", "promote", name, "--allow-members")
        assert "still has members" in done.output
    finally:
        consumer.close()


def test_a_matching_topic_that_cannot_be_copied_prevents_the_promotion(mirror_pair):
    name = mirrored(mirror_pair)
    taken = mirror_pair.target.fresh_topic(name)
    with mirror_pair.source.admin() as admin:
        admin.create_topic(taken)
    assert f"'{taken}' has no copy" in refusal(mirror_pair.target, name)


def test_a_forgotten_producer_at_the_source_is_reported_also_after_a_restart(mirror_pair):
    name, target = mirrored(mirror_pair), mirror_pair.target
    target.well("mirror", "promote", name)
    target.observer.write(name, "defg")
    assert not status(target, name).problems
    target.kill_all()
    mirror_pair.source.observer.write(name, "xy")
    target.start_all()
    (problem,) = wait_until(lambda: status(target, name).problems)
    assert f"2 records beyond the switch in 1 topic ({name})" in problem
    assert "beyond the switch" in target.ottla("doctor").output
    repeated = target.well("mirror", "promote", name).output
    assert "2 records beyond the switch" in repeated
    assert "has arrived" not in repeated
    assert repeated.startswith("An earlier switch")
    assert "unless the other cluster was promoted since" in repeated
    assert values(target, name) == b"abcdefg"


def test_a_topic_that_the_source_receives_after_the_promotion_is_reported(mirror_pair):
    name, source, target = mirrored(mirror_pair), mirror_pair.source, mirror_pair.target
    target.well("mirror", "promote", name)
    source.fresh_topic(name)  # it stays empty
    new = source.fresh_topic(name)
    source.observer.write(new, "x")
    (problem,) = wait_until(lambda: status(target, name).problems)
    assert f"1 topic ({new}) without a copy" in problem
    target.well("mirror", "update", name, "--exclude-topic", new)
    wait_until(lambda: not status(target, name).problems)
