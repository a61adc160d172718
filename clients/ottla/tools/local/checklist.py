"""Checks a cluster against the production checklist in docs/deploy/production.md, for `ottla
doctor`. This module does no I/O.

The input is `ClusterFacts`, which holds what a client could read from the cluster. Each unmet item
becomes a `Finding`: a problem with the steps that fix it. A *hint* is a finding that is only
advice, and does not make the cluster unhealthy. If a broker does not report a setting, as in
another release or in Apache Kafka, that setting is not checked.

In the facts, `places` has each broker's host and rack, and `nodes` is empty unless `ottla up` runs
the cluster. `UNCLEAN` is the setting unclean.leader.election.enable.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from ottla.core.health.problems import NAMES_MAX, named
from ottla.core.health.steps import Action, Step, command_step, manual_step
from ottla.tools.local.diagnosis.anonymous import anonymous_super_user_findings
from ottla.tools.local.diagnosis.partitions import UNCLEAN as UNCLEAN
from ottla.tools.local.diagnosis.placement import reassignment_steps
from ottla.tools.local.doctor import ClusterFacts, Diagnosis, Finding, backup_hints, machine_of
from ottla.tools.local.findings import FindingKind, sort_user_topics_first
from ottla.tools.local.reachability import is_loopback

_MIN_ISR_SETTING: Final = "min.insync.replicas"
_REPLICAS_MIN: Final = 3
_PER_NODE_SETTINGS: Final = re.compile(
    r"(node|broker)\.(id|rack)|process\.roles|controller\.quorum\..*|ottla\.broker\..*"
    r"|.*listeners?|http\.advertised\.url|http\.allowed\.hosts|.*\.(dirs?|files?|location)"
    r"|log\.(level|format)|(audit\.)?log\.file\..*|.*\.throttled\.rate|ottla\.memory\.limit\.bytes"
)
"""Settings that are expected to differ: identities, addresses, paths, logging and throttles."""


def _check_setting(
    facts: ClusterFacts,
    name: str,
    is_wrong: Callable[[str], bool],
    effect: str,
    change: str,
    *,
    before: Sequence[Step] = (),
    value: str = "",
) -> Iterator[Finding]:
    """Yield a finding for each wrong value of the setting `name`, with the brokers that have that
    value.

    `effect` describes the consequence, and `change` describes how to edit the brokers' settings
    files. `before` are steps that must come first. `value` is the correct value, and is passed only
    for a setting that can also be set at run time.
    """
    brokers_by_value: dict[str, list[int]] = {}
    for broker_id, settings in facts.settings.items():
        if name in settings and is_wrong(settings[name]):
            brokers_by_value.setdefault(settings[name], []).append(broker_id)
    for wrong_value, ids in brokers_by_value.items():
        if value and name in facts.run_time_defaults:
            step = command_step("run {}", "config", "set", f"{name}={value}", "--all-brokers")
        else:
            step = _change_settings_step(change, ids)
        problem = f"{name} is {wrong_value or 'not set'} on {_brokers_text(ids)}, so {effect}"
        yield Finding.with_steps(FindingKind.UNSAFE_SETTING, problem, *before, step)


def _change_settings_step(text: str, node_ids: Iterable[int]) -> Step:
    return manual_step(Action.CHANGE_SETTINGS, text, node_ids=node_ids)


def _topic_config_steps(changes: Mapping[str, str]) -> list[Step]:
    """Return the commands that change the settings of at most `NAMES_MAX` topics.

    Once these are fixed, the next run of `ottla doctor` lists the remaining topics.
    """
    return [
        command_step("run {}", "config", "set", changes[topic], "--topic", topic)
        for topic in sort_user_topics_first(changes)[:NAMES_MAX]
    ]


def _add_brokers_steps(facts: ClusterFacts) -> list[Step]:
    """Return a step to add brokers if fewer than three can take replicas, and otherwise no step."""
    usable_count = sum(not facts.is_drained(broker_id) for broker_id in facts.places)
    if usable_count >= _REPLICAS_MIN:
        return []
    return [manual_step(Action.ADD_BROKER, "start or add brokers until three can take replicas")]


def _is_one_of(*values: str) -> Callable[[str], bool]:
    return lambda value: value in values


def _brokers_text(ids: Iterable[int]) -> str:
    return f"broker {', '.join(map(str, sorted(ids)))}"


def _topics_text(names: Collection[str]) -> str:
    return named("topic", sort_user_topics_first(names))


def _check_machines(facts: ClusterFacts) -> Iterator[Finding]:
    """Check that brokers and controllers are spread over enough machines, and run on Linux."""
    count = len({machine_of(place.host) for place in facts.places.values()})
    stopped = {replica for partition in facts.partitions for replica in partition.replicas} - {
        *facts.places
    }
    # The host of a stopped broker is unknown, so it counts as a machine of its own.
    if count + len(stopped) < _REPLICAS_MIN:
        where = "one machine" if count == 1 else f"{count} machines"
        add = manual_step(Action.ADD_BROKER, "run brokers on three or more")
        yield Finding.with_steps(FindingKind.FEW_MACHINES, f"the brokers run on {where}", add)
    machines = [machine_of(host) for host in facts.voter_hosts]
    if machines and 2 * max(map(machines.count, machines)) >= len(machines):
        yield Finding.with_steps(
            FindingKind.FEW_MACHINES,
            "the loss of one machine stops the quorum",
            manual_step(
                Action.CHANGE_SETTINGS, "run three or five controllers on separate machines"
            ),
        )
    if non_linux_brokers := [i for i, host in facts.hosts.items() if host.platform != "linux"]:
        yield Finding.with_steps(
            FindingKind.NOT_LINUX,
            f"the system of {_brokers_text(non_linux_brokers)} is not Linux",
            manual_step(Action.REPAIR_HOST, "use Linux in production", node_ids=non_linux_brokers),
        )


def _check_defaults(facts: ClusterFacts) -> Iterator[Finding]:
    before = _add_brokers_steps(facts)
    name, effect = "default.replication.factor", "new topics have fewer than three replicas"
    change = "set it to 3 on all nodes"
    yield from _check_setting(facts, name, _is_one_of("1", "2"), effect, change, before=before)
    effect = "new topics can acknowledge a record that is on one disk"
    change = "set it to 2 on all nodes"
    yield from _check_setting(
        facts, _MIN_ISR_SETTING, _is_one_of("1"), effect, change, before=before, value="2"
    )


def _check_replicas(facts: ClusterFacts) -> Iterator[Finding]:
    for count, problem in (
        (1, "one replica, so the loss of one disk loses records"),
        (2, "two replicas, so one failure blocks writes or leaves one copy"),
    ):
        if names := {
            partition.topic for partition in facts.partitions if len(partition.replicas) == count
        }:
            # Without --topic, the plan would also lower the factor of topics with more replicas.
            options = [
                word
                for name in sort_user_topics_first(names)[:NAMES_MAX]
                for word in ("--topic", name)
            ]
            yield Finding.with_steps(
                FindingKind.FEW_REPLICAS,
                f"{_topics_text(names)} with {problem}",
                *_add_brokers_steps(facts),
                *reassignment_steps(
                    "plan more with {}", "--replication-factor", _REPLICAS_MIN, *options
                ),
            )
    yield from _check_min_isr(facts)


def _check_min_isr(facts: ClusterFacts) -> Iterator[Finding]:
    with_settings = [
        partition for partition in facts.partitions if partition.topic in facts.topic_settings
    ]
    if names := {
        partition.topic
        for partition in with_settings
        if partition.min_insync_replicas == 1 < len(partition.replicas)
    }:
        # Skip topics with fewer than three replicas in sync. With min.insync.replicas=2, the next
        # restart of a broker would block their writes.
        topics_with_small_isr = {
            partition.topic for partition in with_settings if len(partition.isr) < _REPLICAS_MIN
        }
        problem = "min.insync.replicas=1, so an acknowledged record may be on only one disk"
        wait = manual_step(Action.WAIT, "raise it once each partition has three in-sync replicas")
        steps = _topic_config_steps(
            dict.fromkeys(names - topics_with_small_isr, f"{_MIN_ISR_SETTING}=2")
        ) or [wait]
        yield Finding.with_steps(
            FindingKind.UNSAFE_MIN_ISR, f"{_topics_text(names)} with {problem}", *steps
        )
    changes = {
        partition.topic: f"{_MIN_ISR_SETTING}={len(partition.replicas) - 1}"
        for partition in with_settings
        if partition.min_insync_replicas >= len(partition.replicas) > 2
    }
    if changes:
        problem = "a min.insync.replicas that requires every replica, so each restart blocks writes"
        steps = _topic_config_steps(changes)
        yield Finding.with_steps(
            FindingKind.UNSAFE_MIN_ISR, f"{_topics_text(changes)} with {problem}", *steps
        )


def _check_unclean_elections(facts: ClusterFacts) -> Iterator[Finding]:
    effect = "a replica that lacks records can become the leader"
    yield from _check_setting(
        facts, UNCLEAN, _is_one_of("true"), effect, "set it to false", value="false"
    )
    if names := [
        name for name, settings in facts.topic_settings.items() if settings.get(UNCLEAN) == "true"
    ]:
        yield Finding.with_steps(
            FindingKind.UNCLEAN_TOPICS,
            f"{_topics_text(names)} with {UNCLEAN}=true, so {effect}",
            *_topic_config_steps(dict.fromkeys(names, f"{UNCLEAN}=false")),
        )


def _check_disks(facts: ClusterFacts) -> Iterator[Finding]:
    effect = "a power cut can lose acknowledged records"
    yield from _check_setting(
        facts, "ottla.log.write.caching", _is_one_of("true"), effect, "remove it"
    )
    for broker_id, host in sorted(facts.hosts.items()):
        if host.volatile_directories:
            text = "move the data to a persistent volume"
            yield Finding.with_steps(
                FindingKind.VOLATILE_DISK,
                f"broker {broker_id} keeps {', '.join(host.volatile_directories)} in memory or "
                "inside its container",
                manual_step(Action.REPAIR_HOST, text, node_ids=[broker_id]),
            )


def _check_initialize_flag(facts: ClusterFacts) -> Iterator[Finding]:
    ids = [
        broker_id
        for broker_id, settings in facts.settings.items()
        if broker_id in facts.hosts and facts.hosts[broker_id].initializes
        if "controller" in settings.get("process.roles", "")
        # Auto-join overrides the flag.
        if settings.get("controller.quorum.auto.join.enable") != "true"
    ]
    if ids:
        yield Finding.with_steps(
            FindingKind.INITIALIZE_FLAG,
            f"--initialize is set on {_brokers_text(ids)}, so a controller that loses its disk can "
            "vote twice",
            _change_settings_step("restart without that flag", ids),
        )


def _check_security(facts: ClusterFacts) -> Iterator[Finding]:
    for name, value, effect, remedy in (
        ("allow.plaintext", "true", "ports may lack TLS or a login", "protect them, and remove it"),
        (
            "authorizer.class.name",
            "",
            "every client may do everything",
            "name the super.users, grant the other users their rights, and set an authorizer",
        ),
        (
            "allow.everyone.if.no.acl.found",
            "true",
            "a resource without entries is open to all users",
            "grant each user the rights that it needs, and remove it",
        ),
    ):
        yield from _check_setting(facts, name, _is_one_of(value), effect, remedy)
    yield from _check_setting(
        facts,
        "internal.ssl.migration",
        lambda step: step != "none",
        "nodes accept each other without a certificate",
        "finish the change to TLS",
    )
    yield from _check_revocations(facts)


def _check_revocations(facts: ClusterFacts) -> Iterator[Finding]:
    """Check that each broker refuses as many certificates as the broker with the newest list."""
    lists = {i: host.revocations for i, host in facts.hosts.items() if host.revocations}
    if not lists:
        return
    newest = max(lists.values())
    if ids := [i for i, own in lists.items() if own.certificates != newest.certificates]:
        yield Finding.with_steps(
            FindingKind.SETTINGS_DIFFER,
            f"the revocation list of {_brokers_text(ids)} is outdated, so a revoked certificate "
            "may still be accepted there",
            _change_settings_step(
                "install each such machine's current folder of 'ottla deploy', or copy the newest "
                "list to its internal.ssl.crl.location",
                ids,
            ),
        )


def _check_racks(facts: ClusterFacts) -> Iterator[Finding]:
    effect = "all replicas of a partition may be in one zone"
    yield from _check_setting(
        facts, "broker.rack", _is_one_of(""), effect, "name each broker's zone or rack"
    )


def _check_metrics(facts: ClusterFacts) -> Iterator[Finding]:
    yield from _check_setting(
        facts, "http.listener", _is_one_of(""), "there are no metrics", "set an address"
    )


def _check_undelete(facts: ClusterFacts) -> Iterator[Finding]:
    """Check ottla.topic.undelete.ms on the controllers, since only they apply it."""
    controllers = {
        i: s for i, s in facts.settings.items() if "controller" in s.get("process.roles", "")
    }
    yield from _check_setting(
        replace(facts, settings=controllers),
        "ottla.topic.undelete.ms",
        _is_one_of("0"),
        "a deleted topic is removed at once",
        "set it to 86400000 to keep it for a day",
    )


def _check_auto_create(facts: ClusterFacts) -> Iterator[Finding]:
    effect = "a misspelt name creates a topic"
    yield from _check_setting(
        facts, "auto.create.topics.enable", _is_one_of("true"), effect, "set it to false"
    )


def _check_client_limits(facts: ClusterFacts) -> Iterator[Finding]:
    ids = [
        broker_id
        for broker_id, settings in facts.settings.items()
        if int(settings.get("max.connections.per.ip") or 0)
        >= int(settings.get("max.connections") or 0)
        > 0
    ]
    if ids and facts.has_quotas is False:
        problem = f"one client may use all connections and all capacity of {_brokers_text(ids)}"
        step = _change_settings_step("lower max.connections.per.ip, or set a quota", ids)
        yield Finding.with_steps(FindingKind.NO_CLIENT_LIMITS, problem, step)


def _check_verified_email(facts: ClusterFacts) -> Iterator[Finding]:
    claims = ("http.oidc.user.claim", "sasl.oauthbearer.sub.claim.name")
    if any(
        settings.get(claim, "").endswith("email")
        for settings in facts.settings.values()
        for claim in claims
    ):
        effect, remedy = "an address names a user without proof", "set it to true"
        yield from _check_setting(
            facts, "ottla.verified.email.required", _is_one_of("false"), effect, remedy
        )


def _check_brokers_settings_agree(facts: ClusterFacts) -> Iterator[Finding]:
    brokers: dict[str, dict[str, list[int]]] = {}
    for broker_id, settings in sorted(facts.settings.items()):
        effective = dict(settings)
        # Compare the values that this node would apply as the active controller, because a
        # controller failover can put them into effect.
        if (host := facts.hosts.get(broker_id)) is not None:
            effective["min.insync.replicas"] = str(host.min_insync_replicas)
            effective[UNCLEAN] = str(host.unclean_election).lower()
        for name, value in effective.items():
            brokers.setdefault(name, {}).setdefault(value, []).append(broker_id)
    if any(anonymous_super_user_findings(facts, is_leftover=True)):
        del brokers["super.users"]  # making the values equal could spread the danger
    for name, by_value in sorted(brokers.items()):
        if len(by_value) > 1 and not _PER_NODE_SETTINGS.fullmatch(name):
            values = [
                f"{value or 'not set'} on {_brokers_text(ids)}" for value, ids in by_value.items()
            ]
            yield Finding.with_steps(
                FindingKind.SETTINGS_DIFFER,
                f"{name} differs: {' but '.join(values[:NAMES_MAX])}",
                manual_step(Action.UPGRADE_NODE, "finish the upgrade")
                if name == "ottla.version"
                else _change_settings_step("set one value on all nodes", facts.settings),
            )


@dataclass(frozen=True, slots=True)
class Check:
    name: str
    """The item's name in the checklist."""
    find: Callable[[ClusterFacts], Iterator[Finding]]
    is_required: bool = False


CHECKS: Final = (
    Check("machines", _check_machines, is_required=True),
    Check("defaults", _check_defaults, is_required=True),
    Check("replicas", _check_replicas, is_required=True),
    Check("elections", _check_unclean_elections, is_required=True),
    Check("disks", _check_disks, is_required=True),
    Check("backup", backup_hints, is_required=True),
    Check("initialize", _check_initialize_flag, is_required=True),
    Check("security", _check_security, is_required=True),
    Check("same-settings", _check_brokers_settings_agree),
    Check("racks", _check_racks),
    Check("metrics", _check_metrics),
    Check("undelete", _check_undelete),
    Check("auto-create", _check_auto_create),
    Check("limits", _check_client_limits),
    Check("verified-email", _check_verified_email),
)


def with_checklist(diagnosis: Diagnosis, facts: ClusterFacts, *, is_production: bool) -> Diagnosis:
    """Add the unmet items as hints. With `is_production`, the required ones are findings."""
    if not facts.places or facts.brokers_without_listener:
        return diagnosis
    findings = [*diagnosis.findings]
    hints = [hint for hint in diagnosis.hints if hint.check is None]
    required_list = findings if is_production else hints
    checks = CHECKS if is_production else _applicable_checks(facts)
    for check in checks:
        unmet = (replace(finding, check=check.name) for finding in check.find(facts))
        (required_list if check.is_required else hints).extend(unmet)
    if facts.unread and checks == CHECKS:
        problem = f"the checklist is not checked for {', '.join(facts.unread)}"
        step = manual_step(
            Action.INVESTIGATE,
            "it needs Ottla 0.4, and Describe and DescribeConfigs on the cluster and all topics",
        )
        required_list.append(Finding.with_steps(FindingKind.CHECKLIST_UNCHECKED, problem, step))
    return Diagnosis(findings, hints)


def lacks_required(diagnosis: Diagnosis) -> bool:
    """Return whether one of the hints is a required item of the checklist.

    The output must then not say "all is well".
    """
    names = {check.name for check in CHECKS if check.is_required} - {"backup"}
    return any(hint.check in names for hint in diagnosis.hints)


def _applicable_checks(facts: ClusterFacts) -> tuple[Check, ...]:
    """Return the checks that apply to this cluster.

    A cluster of `ottla up`, or on loopback, is for development. Most checks do not apply to it.
    """
    if not facts.nodes and not all(is_loopback(place.host) for place in facts.places.values()):
        return CHECKS
    names = {"backup", "same-settings"}
    if not facts.nodes and len(facts.places) >= _REPLICAS_MIN:
        names |= {"defaults", "replicas", "elections"}
    return tuple(check for check in CHECKS if check.name in names)
