"""The *hints* of `ottla doctor`: advice that is shown although it does not make the cluster
unhealthy.

There are hints about overloaded brokers, leftover replication throttles, stalled consumers, damaged
bytes that were given up, series that the metrics leave out, dead letters that expire, and a missing
backup. A hint uses the class `Finding`, like a real problem. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from ottla.core.configs.config_spec import split_list
from ottla.core.configs.topic_configs import BACKUP_ENABLE
from ottla.core.dead_letter_topics import UNLIMITED_RETENTION, source_topic
from ottla.core.health.left_out_series import SERIES_BY_KIND
from ottla.core.health.load import WINDOW_SECONDS, BrokerLoad
from ottla.core.health.problems import NAMES_MAX, named
from ottla.core.health.steps import Action, Step, command_step, manual_step, printable
from ottla.core.reassignment.throttles import LISTS, RATES, entries_of
from ottla.tools.local.diagnosis.anonymous import anonymous_super_user_findings
from ottla.tools.local.diagnosis.facts import (
    HIDDEN_TOPICS_LABEL,
    ClusterFacts,
    is_hint,
)
from ottla.tools.local.diagnosis.nodes import finding_of_reported_problem
from ottla.tools.local.findings import (
    Finding,
    FindingKind,
)

_UTILIZATION_HIGH = 0.7
_BUSY_CPU_SHARE_MIN = 0.1
"""The smallest share of time that a broker must run on a CPU to count as busy.

Below it, the broker has almost no load, however long it waits for a core.
"""
_LAG_MS_HIGH = 10
_THROTTLES_SHOWN_MAX = 10
_LETTER_TOPICS_SHOWN_MAX = 10
_ALWAYS_BACKED_UP = ("__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas")
_ACCEPTS_SHARE_LETTERS = "errors.deadletterqueue.group.enable"
LETTER_SETTINGS = (*UNLIMITED_RETENTION, "cleanup.policy", _ACCEPTS_SHARE_LETTERS)
"""The topic settings that the hints about dead letters need."""


def urgent_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the hints that are shown even if the cluster also has real problems.

    A group member that does not fetch its partitions is only a hint, because the fault is in the
    client and not in the cluster.
    """
    yield from facts.stalled_members
    yield from facts.waiting_records
    yield from anonymous_super_user_findings(facts, is_leftover=False)
    yield from _missing_token_hints(facts)
    yield from load_hints(facts)
    yield from _left_out_series_hints(facts)
    yield from _leftover_throttle_findings(facts)
    yield from _expiring_letter_hints(facts)
    for problem in filter(is_hint, facts.problems):
        yield finding_of_reported_problem(problem, [problem.node])


def _expiring_letter_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the dead letter topics in which retention or compaction deletes waiting letters."""
    changes_by_topic = {}
    for topic, settings in sorted(facts.topic_settings.items()):
        if source_topic(topic) or settings.get(_ACCEPTS_SHARE_LETTERS) == "true":
            changes = [
                f"{name}={unlimited}"
                for name, unlimited in UNLIMITED_RETENTION.items()
                if not settings.get(name, unlimited).startswith("-")
            ]
            if "compact" in split_list(settings.get("cleanup.policy", "")):
                changes.append("cleanup.policy=delete")
            if changes:
                changes_by_topic[topic] = changes
    topics = [*changes_by_topic]
    for topic in topics[:_LETTER_TOPICS_SHOWN_MAX]:
        words = ("config", "set", *changes_by_topic[topic], "--topic", topic)
        yield _expiring_letter_hint(f"topic {topic}", command_step("keep them with {}", *words))
    if more := topics[_LETTER_TOPICS_SHOWN_MAX:]:
        again = manual_step(Action.WAIT, "change the topics above, and ask again for the next")
        yield _expiring_letter_hint(named("more topic", more), again)


def _expiring_letter_hint(place: str, step: Step) -> Finding:
    problem = f"the dead letters in {place} expire, even if nobody has retried them"
    return Finding.with_steps(FindingKind.LETTERS_EXPIRE, problem, step)


def _leftover_throttle_findings(facts: ClusterFacts) -> Iterator[Finding]:
    """Report throttles that no reassignment uses. They are only hints, as they may be intended."""
    if facts.targets is None:
        return
    # `LISTS` are the topic settings that list throttled replicas, and `RATES` are the broker
    # settings with the rates. `facts.targets` has the partitions that are being reassigned.
    throttled_replicas = {
        topic: [entry for name in LISTS for entry in split_list(settings.get(name, ""))]
        for topic, settings in facts.topic_settings.items()
    }
    throttled_moving_topics = {
        entry.topic for entry in entries_of(facts.targets, facts.topic_settings)
    }
    throttled_moving_topics |= {
        topic for topic, _ in facts.targets if "*" in throttled_replicas.get(topic, ())
    }
    # A broker's throttled rate applies to all reassignments. Report it only if no reassignment uses
    # a throttle and this user can see all topics, because a hidden topic may need it.
    for broker_id in (
        ()
        if throttled_moving_topics or HIDDEN_TOPICS_LABEL in facts.unread
        else facts.throttled_brokers
    ):
        if broker_id is None:
            yield _leftover_throttle_finding(
                "the default of all brokers", _config_unset_step(*RATES, "--all-brokers")
            )
        else:
            yield _leftover_throttle_finding(
                f"broker {broker_id}", _config_unset_step(*RATES, "--broker", broker_id)
            )
    topics = sorted(
        topic
        for topic in throttled_replicas.keys() - throttled_moving_topics
        if throttled_replicas[topic]
    )
    for topic in topics[:_THROTTLES_SHOWN_MAX]:
        yield _leftover_throttle_finding(
            f"topic {topic}", _config_unset_step(*LISTS, "--topic", topic)
        )
    if more := topics[_THROTTLES_SHOWN_MAX:]:
        again = manual_step(Action.WAIT, "remove the throttles above, and ask again for the next")
        yield _leftover_throttle_finding(f"each of {named('more topic', more)}", again)


def _config_unset_step(*words: str | int) -> Step:
    return command_step("remove it with {}", "config", "unset", *words)


def _leftover_throttle_finding(owner: str, step: Step) -> Finding:
    return Finding.with_steps(
        FindingKind.LEFTOVER_THROTTLE,
        f"{owner} has a replication throttle that no reassignment uses, which can keep a follower "
        "out of sync",
        step,
    )


def load_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the brokers that were near their CPU limit for a minute. They are slow but healthy."""
    for broker_id, load in sorted(facts.loads.items()):
        lacks_quota = load.quota_used >= _UTILIZATION_HIGH
        is_busy = load.utilization >= _UTILIZATION_HIGH and load.running >= _BUSY_CPU_SHARE_MIN
        if load.seconds < WINDOW_SECONDS or not (lacks_quota or is_busy):
            continue
        problem = f"broker {broker_id} was {load.utilization:.0%} busy in the last minute, "
        if load.lag_ms >= _LAG_MS_HIGH:
            problem += f"and each step of a request waited about {load.lag_ms:.0f} ms"
        else:
            problem += "so more load will raise its latency"
        if load.clients:
            problem += "; its busiest clients are " + ", ".join(
                f"{client.client_id!r} of user {client.user!r} ({client.share:.0%})"
                for client in load.clients[:NAMES_MAX]
            )
        yield Finding.with_steps(FindingKind.OVERLOADED, problem, *_overload_steps(broker_id, load))


def _overload_steps(broker_id: int, load: BrokerLoad) -> list[Step]:
    if load.quota_used >= _UTILIZATION_HIGH > load.running:
        text = f"raise the CPU limit of its container, which is {load.quota_used:.0%} used"
        return [manual_step(Action.REPAIR_HOST, text, node_ids=[broker_id])]
    if load.waiting > load.running / 2:
        text = f"give it a core of its own: it waited for one {load.waiting:.0%} of the time"
        return [manual_step(Action.REPAIR_HOST, text, node_ids=[broker_id])]
    text = "raise linger.ms of producers, or limit a client with a quota of request_percentage"
    add = manual_step(Action.ADD_BROKER, "add a broker and fill it")
    return [manual_step(Action.CHANGE_CLIENTS, text), add.only_if("if that is not enough")]


def _missing_token_hints(facts: ClusterFacts) -> Iterator[Finding]:
    if ids := sorted(facts.brokers_without_token):
        text = "set http.metrics.token on all nodes, restart them, and give Prometheus the token"
        yield Finding.with_steps(
            FindingKind.METRICS_CLOSED,
            f"/metrics of broker{'s' * (len(ids) > 1)} {', '.join(map(str, ids))} responds with "
            "401: with an authorizer, metrics that other machines can reach need a token",
            manual_step(Action.CHANGE_SETTINGS, text, node_ids=ids),
        )


def _left_out_series_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the brokers that have more active topics, partitions or groups than series."""
    for broker_id, kinds in sorted(facts.left_out_series.items()):
        series = ", ".join(SERIES_BY_KIND.get(kind, printable(kind)) for kind in kinds)
        yield Finding.with_steps(
            FindingKind.METRICS_LEFT_OUT,
            f"the metrics of broker {broker_id} have reached a limit, so alerts and dashboards "
            f"miss some active series: {series}",
            manual_step(
                Action.ADD_BROKER, "add a broker and fill it, because each has its own limits"
            ),
        )


def topics_without_backup_hints(facts: ClusterFacts) -> Iterator[Finding]:
    """Name the topics that a cluster with an archive does not back up.

    That can be an operator's choice, so it is not an item of the production checklist.
    """
    names = sorted(
        topic
        for topic, settings in facts.topic_settings.items()
        if settings.get(BACKUP_ENABLE) == "false" and topic not in _ALWAYS_BACKED_UP
    )
    if names and any(facts.has_archive.values()):
        steps = [
            command_step("run {}", "config", "set", f"{BACKUP_ENABLE}=true", "--topic", name)
            for name in names[:NAMES_MAX]
        ]
        problem = f"a restore would lack {named('topic', names)}, since {BACKUP_ENABLE} is false"
        yield Finding.with_steps(FindingKind.TOPICS_WITHOUT_BACKUP, problem, *steps)


def backup_hints(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.has_archive and not any(facts.has_archive.values()):
        text = (
            "stop it, and add one with the option --archive of 'ottla up'"
            if facts.nodes
            else "set ottla.archive.url on all brokers"
        )
        step = manual_step(Action.CHANGE_SETTINGS, text, node_ids=facts.has_archive)
        hint = Finding.with_steps(FindingKind.NO_BACKUP, "the cluster has no backup", step)
        yield replace(hint, check="backup")
