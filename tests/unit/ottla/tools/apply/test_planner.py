"""What a plan changes, what it leaves alone, and what needs consent."""

from __future__ import annotations

from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest

from ottla.protocol.calls.mirror import MIRRORING, PROMOTED, Link, LinkStatus, TopicStatus
from ottla.tools.apply.model import BrokerDefaults, Resources, State
from ottla.tools.apply.plan import Consent, Plan
from ottla.tools.apply.planner import Options, make_plan
from ottla.tools.apply.reader import parse_declaration


def planned(before: str, after: str, *, prune: bool = False, **state: Any) -> Plan:
    old, new = (parse_declaration(text, Path("file")) for text in (before, after))
    state |= {one.name: getattr(old, one.name) for one in fields(Resources)}
    return make_plan(new, State(**state, topic_names=set(old.topics)), Options(prune=prune))


def topic(settings: str = "") -> str:
    return f"topics: {{a: {{partitions: 2, replication-factor: 3, settings: {{{settings}}}}}}}\n"


def consents(plan: Plan) -> list[Consent]:
    return [risk.consent for risk in plan.risks]


@pytest.mark.parametrize(
    ("more", "less"),
    [
        ("", "retention.ms: 1d"),
        ("retention.ms: unlimited", ""),
        ("", "retention.bytes: 1TB"),
        ("cleanup.policy: []", ""),
        ("", "cleanup.policy: [compact, delete]"),
        ("retention.ms: -1", "cleanup.policy: compact"),
        ("cleanup.policy: compact", "cleanup.policy: [compact, delete]"),
        ("cleanup.policy: compact, min.compaction.lag.ms: 1d", "cleanup.policy: compact"),
        ("cleanup.policy: compact", "cleanup.policy: compact, delete.retention.ms: 1h"),
        ("", "ottla.retention.basis: timestamp"),
        (
            "message.timestamp.type: LogAppendTime, ottla.retention.basis: timestamp",
            "ottla.retention.basis: timestamp",
        ),
        ("remote.storage.enable: true", ""),
        ("ottla.deletion.protection: true", ""),
        ("", "ottla.backup.enable: false"),
        ("", "unclean.leader.election.enable: true"),
    ],
)
def test_only_keeping_less_needs_consent(more: str, less: str) -> None:
    assert consents(planned(topic(more), topic(less))) == [Consent.DATA_LOSS]
    assert not planned(topic(less), topic(more)).obstacles()


def test_a_default_counts_for_unnamed_and_hidden_topics() -> None:
    shorter = "settings: {log.retention.ms: 1d}"
    assert planned(topic(), shorter).risks
    assert not planned(topic("retention.ms: 9d"), shorter).risks
    assert planned(topic("retention.ms: 9d"), shorter, sees_all_topics=False).risks


def test_a_default_counts_for_a_topic_that_can_be_undeleted() -> None:
    longer, shorter = "settings: {log.retention.ms: -1}", "settings: {log.retention.ms: 7d}"
    assert consents(planned(longer, shorter, undeletable_topics={"a"})) == [Consent.DATA_LOSS]
    assert not planned(shorter, longer, undeletable_topics={"a"}).risks
    assert consents(planned(longer, shorter, sees_all_deletions=False)) == [Consent.DATA_LOSS]


def test_the_default_of_every_broker_counts() -> None:
    brokers = [BrokerDefaults({}, {}), BrokerDefaults({}, {"retention.ms": "1000"})]
    assert not planned(topic("retention.ms: 1d"), topic()).risks
    assert planned(topic("retention.ms: 1d"), topic(), defaults=brokers).risks


def test_a_retention_moves_between_topic_and_cluster_without_a_gap() -> None:
    own = topic("retention.ms: 30d") + "settings: {log.retention.ms: 1d}"
    shared = topic() + "settings: {log.retention.ms: 30d}"
    assert "all brokers" in str(planned(own, shared).steps[0])
    assert "all brokers" in str(planned(shared, own).steps[1])


@pytest.mark.parametrize(
    ("after", "obstacle"),
    [
        (topic().replace("2", "4"), "--allow-repartition"),
        (topic().replace("2", "1"), "none can be removed"),
        (topic().replace("3", "2"), "ottla reassign plan"),
        ("topics: {a: {delete: true}}", "--allow-data-loss"),
        ("topics: {_schemas: {delete: true}}", "is internal"),
        (topic() + "cluster-id: other", "is for cluster other"),
    ],
)
def test_a_dangerous_change_is_not_made(after: str, obstacle: str) -> None:
    (found,) = planned(topic(), after).obstacles()
    assert obstacle in found


def test_pruning_keeps_topics_administrators_and_other_sections() -> None:
    before = topic() + "users: {me: {}, root: {}, old: {}}\nrights: [allow old read topic:a]"
    after = "topics: {}\nusers: {}\n...\n"
    state = {
        "own_user": "me",
        "super_users": frozenset({"User:root"}),
        "password_matches": dict.fromkeys(("me", "root", "old")),
    }
    assert not planned(before, after, **state).steps
    plan = planned(before, after, prune=True, **state)
    assert [*map(str, plan.steps)] == ["- user 'old'"]
    assert plan.unnamed == {"topics": ["a"]}
    assert "truncated" in planned(before, after[:-4], prune=True, **state).refusals[0]


@pytest.mark.parametrize("own_user", ["me", None])
@pytest.mark.parametrize(
    ("after", "locks_out"),
    [
        ("rights: []", True),
        ("users: {me: {}}", True),
        (
            "rights: [allow Group:ops all cluster, deny User:* alter cluster --host 10.0.0.0/8]",
            True,
        ),
        ("rights: [allow Group:ops alter cluster]", False),
    ],
)
def test_a_lockout_needs_consent(after: str, locks_out: bool, own_user: str | None) -> None:
    before = "users: {me: {groups: [ops]}}\nrights: [allow Group:ops all cluster]"
    plan = planned(before, after + "\n...", prune=True, own_user=own_user)
    assert consents(plan) == [Consent.LOCKOUT] * locks_out


def test_leaving_a_group_with_a_denial_needs_consent() -> None:
    for entry, needed in {"deny": [Consent.LIFTED_DENIAL], "allow": []}.items():
        rights = f"rights: [allow me all cluster, {entry} Group:banned read topic:a]"
        before = f"users: {{eve: {{groups: [banned, shop]}}}}\n{rights}"
        plan = planned(before, f"users: {{eve: {{groups: [shop]}}}}\n{rights}", own_user="me")
        assert consents(plan) == needed


def test_pruning_a_denial_needs_consent() -> None:
    kept = "allow me all cluster"
    for entry, needed in {"deny": [Consent.LIFTED_DENIAL], "allow": []}.items():
        before = f"rights: [{kept}, {entry} eve read topic:a]"
        plan = planned(before, f"rights: [{kept}]\n...", prune=True, own_user="me")
        assert consents(plan) == needed


def test_rights_without_an_authorizer_are_refused() -> None:
    assert planned(topic(), "rights: [deny a read topic:a]", has_authorizer=False).refusals


def mirror(state: str = MIRRORING, *names: str, **link: Any) -> list[LinkStatus]:
    topics = tuple(TopicStatus(name=one, state=state, partition_count=2) for one in ("a", *names))
    return [LinkStatus(link=Link(name="old", bootstrap="", **link), topics=topics)]


def test_a_copy_receives_only_its_own_settings_until_it_is_promoted() -> None:
    before = topic("retention.ms: 1000, retention.bytes: -1")
    after = "topics: {a: {partitions: 3, settings: {retention.ms: 9d, min.insync.replicas: 3}}}"
    plan = planned(before, after, mirrors=mirror())
    assert [step.after for step in plan.steps] == [
        {"retention.ms": "1000", "retention.bytes": "-1", "min.insync.replicas": "3"}
    ]
    assert "change retention.ms, its partitions at the source" in plan.warnings[0]
    assert not planned(before, topic("retention.ms: 1000"), mirrors=mirror()).warnings
    assert planned(before, after, mirrors=mirror(PROMOTED)) == planned(before, after)


def test_no_topic_takes_the_name_of_a_future_copy() -> None:
    after = "topics: {b: {}, own-1: {}}"
    plan = planned(topic(), after, mirrors=mirror(excluded_topics=("own-*",)))
    assert [step.name for step in plan.steps] == ["own-1"]
    assert "'b' is not created" in plan.warnings[0]
    assert len(planned(topic(), after, mirrors=mirror(PROMOTED)).steps) == 2


def test_copied_rights_and_schemas_are_left_to_the_link() -> None:
    before = "rights: ['allow User:shop read topic:a']"
    after = """rights: []\nschemas: {s: {type: avro, schema: '"int"'}}\n...\n"""
    plan = planned(before, after, prune=True, mirrors=mirror(MIRRORING, "_schemas"))
    assert (plan.steps, len(plan.warnings)) == ([], 2)
    assert len(planned(before, after, prune=True, mirrors=mirror(syncs_rights=False)).steps) == 2


@pytest.mark.parametrize(
    ("factors", "changing", "shown", "needs"),
    [
        ({3}, set(), None, []),
        ({2}, set(), "2 -> 3", []),
        ({3, 4}, set(), "4 -> 3", [Consent.DATA_LOSS]),
        ({3}, {"a"}, "(changing) -> 3", []),
    ],
)
def test_a_replication_factor_is_a_change_until_all_partitions_have_it(
    factors, changing, shown, needs
):
    plan = planned(
        topic(), topic(), factors={"a": frozenset(factors)}, topics_changing_factor=changing
    )
    assert [*map(str, plan.steps)] == (
        [f"~ topic 'a': replication-factor {shown}"] if shown else []
    )
    assert consents(plan) == needs
