"""A command changes nothing if the cluster changes after the command has made its plan."""

from types import SimpleNamespace

import pytest

from ottla.cli.moves import reassign
from ottla.cli.recovery import backup
from ottla.cli.resources import apply, config, group_offsets, schema, topic_deletion
from ottla.client.admin import Admin
from ottla.client.inspection.plan_basis import StalePlanError, unchanged_topics
from ottla.protocol.calls.backup import RestorePoint
from ottla.protocol.calls.moves import Loss
from ottla.record.build import build_batch

RESET = ("group", "reset-offsets", "readers", "--execute")


def append(ottla, count):
    for _ in range(count):
        ottla.kafka.append("t", 0, build_batch([(None, b"v", (), 1_000)]))


@pytest.fixture(autouse=True)
def log(ottla):
    """The group has read 8 of the 10 records."""
    ottla.kafka.create("t", 1)
    append(ottla, 10)
    ottla.kafka.committed = {("t", 0): 8}
    return ottla.kafka.topics["t"][0]


@pytest.fixture
def after_planning(monkeypatch):
    """Return a function that schedules a change between a reset's plan and its execution."""
    plan_reset = group_offsets.plan_reset

    def schedule(change):
        def plan_then_change(*arguments):
            plan = plan_reset(*arguments)
            change()
            return plan

        monkeypatch.setattr(group_offsets, "plan_reset", plan_then_change)

    return schedule


def test_earliest_is_the_log_start_at_the_time_of_the_commit(ottla, log, after_planning):
    after_planning(lambda: setattr(log, "start_offset", 5))
    assert ottla(*RESET, "--all-topics", "--to-earliest").code == 0
    assert ottla.kafka.committed == {("t", 0): 5}


@pytest.mark.parametrize(
    "words",
    ["--topic t --to-offset 2", "--all-topics --shift-by -6", "--set t:0=2", "--from-file -"],
)
def test_a_reset_is_refused_if_its_target_has_left_the_log(ottla, log, after_planning, words):
    after_planning(lambda: setattr(log, "start_offset", 5))
    done = ottla(*RESET, *words.split(), stdin=b"t,0,2\n")
    assert "offset 2 is outside t:0, whose log starts at 5" in done.errors
    assert (done.code, ottla.kafka.committed) == (1, {("t", 0): 8})


def test_an_offset_is_not_deleted_if_the_group_has_committed_since(ottla, after_planning):
    after_planning(lambda: ottla.kafka.committed.update({("t", 0): 9}))
    assert "offsets have changed" in ottla(*RESET, "--set", "t:0=none").errors
    assert ottla.kafka.committed == {("t", 0): 9}


@pytest.mark.parametrize(("words", "offset"), [("--all-topics", 8), ("--topic t", 10)])
def test_a_commit_in_another_topic_stops_only_a_reset_of_all_topics(
    ottla, after_planning, words, offset
):
    ottla.kafka.create("other", 1)
    after_planning(lambda: ottla.kafka.committed.update({("other", 0): 0}))
    ottla(*RESET, *words.split(), "--to-latest")
    assert ottla.kafka.committed["t", 0] == offset


def test_new_records_do_not_stop_a_reset(ottla, after_planning):
    after_planning(lambda: append(ottla, 3))
    assert ottla(*RESET, "--all-topics", "--to-latest").code == 0
    assert ottla.kafka.committed == {("t", 0): 10}


@pytest.mark.parametrize(("offset", "is_marked"), [(4, True), (5, False), (10, False), (11, True)])
def test_describe_marks_an_offset_outside_its_log(ottla, log, offset, is_marked):
    log.start_offset, ottla.kafka.committed["t", 0] = 5, offset
    assert ("Outside the log" in ottla("group", "describe", "readers").errors) == is_marked


@pytest.fixture
def replace_topic_during_prompt(ottla, monkeypatch):
    """Return a function that makes a module's prompt replace topic t with a larger one."""

    def patch(module):
        monkeypatch.setattr(module, "must_ask", lambda yes: True)
        monkeypatch.setattr(module, "confirm", lambda lines, action: ottla.kafka.create("t", 2))

    return patch


@pytest.mark.parametrize("words", ["delete t", "delete-records t --before end"])
def test_a_confirmed_deletion_does_not_reach_another_topic(
    ottla, replace_topic_during_prompt, words
):
    replace_topic_during_prompt(topic_deletion)
    assert "nothing is changed, because" in ottla("topic", *words.split()).errors
    assert "t" in ottla.kafka.topics


def test_a_confirmed_setting_does_not_reach_another_topic(ottla, replace_topic_during_prompt):
    replace_topic_during_prompt(config)
    done = ottla("config", "set", "retention.ms=1h", "--topic", "t")
    assert "nothing is changed, because the partitions of topic 't'" in done.errors


def test_a_confirmed_file_does_not_reach_another_topic(
    ottla, replace_topic_during_prompt, monkeypatch
):
    monkeypatch.setattr(Admin, "list_reassignments", lambda admin: [])
    monkeypatch.setattr(Admin, "list_mirrors", lambda admin: [])
    monkeypatch.setattr(Admin, "has_goals", lambda admin: False)
    replace_topic_during_prompt(apply)
    file = b"topics: {t: {partitions: 3}}\n"
    done = ottla("apply", "-", "--execute", "--allow-repartition", stdin=file)
    assert "nothing is changed, because the partitions of topic 't'" in done.errors
    assert len(ottla.kafka.topics["t"]) == 2


def test_confirmed_losses_do_not_reach_another_topic(
    ottla, replace_topic_during_prompt, monkeypatch
):
    monkeypatch.setattr(reassign, "require_goal_support", lambda admin: None)
    monkeypatch.setattr(Admin, "move_losses", lambda *_: [Loss("t", 0, "offsets 5 to 7")])
    replace_topic_during_prompt(reassign)
    assert "nothing is changed, because" in ottla("reassign", "give-up", "3", "--execute").errors


def test_a_confirmed_release_does_not_reach_another_topic(
    ottla, replace_topic_during_prompt, monkeypatch
):
    monkeypatch.setattr(Admin, "release_restores", lambda *_, **__: ["t"])
    monkeypatch.setattr(Admin, "restore_progress", lambda admin: [])
    replace_topic_during_prompt(backup)
    assert "nothing is changed, because" in ottla("backup", "release").errors


def test_a_restore_point_that_takes_the_name_during_the_prompt_is_not_forgotten(ottla, monkeypatch):
    points = [RestorePoint(cluster_id="c", generation=1, timestamp_ms=1_000, name="kept")]
    newer = RestorePoint(cluster_id="c", generation=2, timestamp_ms=2_000, name="kept")
    monkeypatch.setattr(Admin, "forget_restore_point", lambda *_, **__: points[-1])
    monkeypatch.setattr(backup, "must_ask", lambda yes: True)
    monkeypatch.setattr(backup, "confirm", lambda lines, action: points.append(newer))
    assert "nothing is changed, because" in ottla("backup", "forget", "kept").errors


def test_a_schema_that_is_registered_during_the_prompt_is_not_deleted(ottla, monkeypatch):
    versions, methods = [1], set()

    def call(method, *path, **query):
        methods.add(method)
        return [*versions]

    registry = SimpleNamespace(alias_target=lambda subject: None, call=call)
    monkeypatch.setattr(schema, "registry_of", lambda *_: registry)
    monkeypatch.setattr(schema, "must_ask", lambda yes: True)
    monkeypatch.setattr(schema, "confirm", lambda lines, action: versions.append(2))
    assert "nothing is changed, because" in ottla("schema", "delete", "s", "--permanent").errors
    assert methods == {"GET"}


def test_a_topic_that_appears_or_vanishes_during_a_prompt_is_noticed(ottla):
    with Admin(ottla.kafka.bootstrap, options=ottla.kafka.options()) as admin:
        with unchanged_topics(admin, ["t", "new"]):
            append(ottla, 1)
        with pytest.raises(StalePlanError, match="was created"), unchanged_topics(admin, ["new"]):
            ottla.kafka.create("new")
        with pytest.raises(StalePlanError, match="was deleted"), unchanged_topics(admin, ["t"]):
            del ottla.kafka.topics["t"]
