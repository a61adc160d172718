"""The doctor and the production checklist."""

import re
from dataclasses import replace

import pytest

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings
from ottla.core.health.host import HostReport, Revocations
from ottla.tools.local.checklist import CHECKS, UNCLEAN, lacks_required, with_checklist
from ottla.tools.local.doctor import BrokerPlace, ClusterFacts, NodeFacts, PartitionFacts, diagnose
from tests.support.paths import ROOT

IDS = (1, 2, 3)
SETTINGS = {
    "process.roles": "broker,controller",
    "max.connections": "10000",
    "max.connections.per.ip": "1000",
    "http.oidc.user.claim": "email",
}
HOST = HostReport(
    platform="linux",
    volatile_directories=(),
    initializes=False,
    min_insync_replicas=2,
    unclean_election=False,
)
SAFE = ClusterFacts(
    partitions=[PartitionFacts("pay", 0, 1, IDS, IDS, 2)],
    places={i: BrokerPlace(f"kafka-{i}", None) for i in IDS},
    settings={i: {**SETTINGS, "node.id": str(i), "listeners": f"SSL://k{i}:1"} for i in IDS},
    hosts=dict.fromkeys(IDS, HOST),
    topic_settings={"pay": {}},
    voter_hosts=["a", "b", "c"],
    has_quotas=True,
)


def setting(name, value):
    assert name in declared_settings(NodeSettings)
    return {"settings": {i: {**SETTINGS, name: value} for i in IDS}}


def host(**changes):
    return {"hosts": {**SAFE.hosts, 2: replace(HOST, **changes)}}


def topic(replicas, minimum):
    return {"partitions": [PartitionFacts("pay", 0, 1, replicas, replicas, minimum)]}


LOOPBACK = {"places": {i: BrokerPlace(f"127.0.0.{i}", None) for i in IDS}}
FAULTS = [
    ("machines", LOOPBACK),
    ("machines", {"voter_hosts": ["a", "A", "b"]}),
    ("machines", {"voter_hosts": ["a", "b"]}),
    ("machines", host(platform="darwin")),
    ("defaults", setting("default.replication.factor", "1")),
    ("defaults", setting("min.insync.replicas", "1")),
    ("replicas", topic((1,), 2)),
    ("replicas", topic((1, 2), 2)),
    ("replicas", topic(IDS, 1)),
    ("replicas", topic(IDS, 3)),
    ("elections", setting(UNCLEAN, "true")),
    ("elections", {"topic_settings": {"pay": {UNCLEAN: "true"}}}),
    ("disks", setting("ottla.log.write.caching", "true")),
    ("disks", host(volatile_directories=("/data",))),
    ("backup", {"has_archive": {1: False}}),
    ("initialize", host(initializes=True)),
    ("security", setting("allow.plaintext", "true")),
    ("security", setting("authorizer.class.name", "")),
    ("security", setting("allow.everyone.if.no.acl.found", "true")),
    ("security", setting("internal.ssl.migration", "accept")),
    ("same-settings", {"settings": {i: {"super.users": f"User:{i}"} for i in IDS}}),
    ("same-settings", host(min_insync_replicas=1)),
    ("racks", setting("broker.rack", "")),
    ("metrics", setting("http.listener", "")),
    ("undelete", setting("ottla.topic.undelete.ms", "0")),
    ("auto-create", setting("auto.create.topics.enable", "true")),
    ("limits", {"has_quotas": False} | setting("max.connections.per.ip", "10000")),
    ("verified-email", setting("ottla.verified.email.required", "false")),
]
REQUIRED = {check.name: check.is_required for check in CHECKS}


def checked(changes, *, is_production=False):
    facts = replace(SAFE, **changes)
    return with_checklist(diagnose(facts), facts, is_production=is_production)


def test_each_item_of_the_manual_names_its_check_or_is_marked_as_manual():
    page = (ROOT / "docs/deploy/production.md").read_text("utf-8")
    documented = {}
    for section in page.partition("## Checklist")[2].partition("\n## ")[0].split("\n### "):
        for item in section.split("- [ ] ")[1:]:
            found = re.match(r"\*\*([a-z-]+):\*\*|\*by hand:\*", item)
            assert found, item
            if found[1]:
                documented[found[1]] = section.startswith("Required")
    assert documented.pop("clocks")  # these two are findings of `diagnose`
    assert documented.pop("addresses")
    assert documented == REQUIRED
    assert {name for name, _ in FAULTS} == {*REQUIRED}


@pytest.mark.parametrize(("name", "changes"), FAULTS)
def test_an_unmet_item_fails_only_if_it_is_required_and_production_is_asked_for(name, changes):
    strict = checked(changes, is_production=True)
    assert [one.check for one in (*strict.findings, *strict.hints)] == [name]
    assert strict.healthy is not REQUIRED[name]
    assert checked(changes).healthy


@pytest.mark.parametrize(
    ("lists", "outdated"),
    [
        ([(2, 1), (1, 0), (2, 1)], "broker 2"),
        ([(1, 0), (1, 0), (1, 1)], "broker 1, 2"),  # within one second
        ([(1, 5), (2, 3), (2, 3)], "broker 1"),  # an authority may drop expired certificates
        ([(1, 1), (2, 1), (3, 1)], None),  # renewed lists with the same certificates
        ([(2, 1), None, (2, 1)], None),  # a broker of the previous release
    ],
)
def test_a_broker_that_was_skipped_after_a_revocation_is_named(lists, outdated):
    reports = (one and Revocations(timestamp_ms=one[0], certificates=one[1]) for one in lists)
    hosts = {
        i: HostReport.decode(replace(HOST, revocations=report).encode())
        for i, report in zip(IDS, reports, strict=True)
    }
    findings = checked({"hosts": hosts}, is_production=True).findings
    assert [one.problem.partition(" is outdated")[0] for one in findings] == (
        [f"the revocation list of {outdated}"] if outdated else []
    )


def test_a_cluster_for_development_gets_only_the_hints_that_fit_it():
    changes = topic((1,), 1) | setting("authorizer.class.name", "")
    assert [one.check for one in checked(changes).hints] == ["replicas", "security"]
    assert lacks_required(checked(changes))
    assert [one.check for one in checked(changes | LOOPBACK).hints] == ["replicas"]
    assert checked(changes | {"places": {1: LOOPBACK["places"][1]}}).hints == []
    assert checked(changes | {"nodes": [NodeFacts(1, "a:1", True)]}).hints == []


def test_what_cannot_be_read_does_not_pass():
    assert checked({}, is_production=True).healthy
    assert not checked({"unread": ["broker 2"]}, is_production=True).healthy


def test_a_stopped_broker_is_no_reason_to_add_a_machine():
    assert checked({"places": {i: SAFE.places[i] for i in (1, 2)}}).hints == []


def test_the_plan_that_adds_replicas_names_only_the_topics_that_lack_them():
    sizes = {"one": (1,), "two": (1,), "four": (1, 2, 3, 4)}
    partitions = [PartitionFacts(name, 0, 1, ids, ids, 2) for name, ids in sizes.items()]
    hints = checked({"partitions": partitions}).hints
    (finding,) = (str(one) for one in hints if "one replica" in str(one))
    assert "--replication-factor 3 --topic one --topic two --out plan.json'" in finding
