"""Collects the `ClusterFacts` from which the web console diagnoses the cluster's health.

tools/local/health.py collects the same kind of facts for `ottla doctor`. Here they come from this
broker's metadata and from a `ClusterPollResult` of *pulses*: each broker's report of its counters,
disks and problems. A broker is *silent* if it is unfenced but did not send its pulse.

`paced` iterates over its argument, and lets the event loop run during a long loop.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from broker.api.security.visible_topics import REMEDY_STEP_FOR_HIDDEN_TOPICS, TopicNameMasker
from broker.http.site.history import ClusterPollResult
from broker.http.site.messages import BrokerRow
from controller.metadata.state import ClusterState, TopicMetadata
from controller.partitions.demotion import drained_brokers
from ottla.core.configs.broker_configs import DRAINED
from ottla.core.health.definitions import PartitionState, is_voter_absent, lagging_replicas
from ottla.core.health.problems import ReportedProblem, decode_problems
from ottla.core.health.unseen import UncheckedPart, UncheckedReason
from ottla.core.identifiers import uuid_text
from ottla.tools.local.diagnosis.nodes import AUTO_JOIN_SETTING
from ottla.tools.local.diagnosis.partitions import UNCLEAN
from ottla.tools.local.doctor import AddressFacts, BrokerPlace, ClusterFacts
from storage.process.slicing import paced

_FILTERABLE_KIND_PREFIXES: Final = ("archive_", "mirror_", "restore_")
"""The kinds of problems from whose text `TopicNameMasker.text` can remove every hidden topic name.

A user who may not see every topic gets only the kind of any other problem, without its text.
"""


def broker_rows(
    state: ClusterState, snapshot: ClusterPollResult | None, addresses: Mapping[int, str]
) -> dict[int, BrokerRow]:
    """Return a row with the state of each broker, by broker id. Its counts are still 0."""
    rows = {}
    for broker_id, broker in sorted(state.brokers.items()):
        if broker.fenced:
            status = "fenced"
        elif snapshot is not None and broker_id in snapshot.silent:
            status = "silent"
        elif not broker.active:
            status = "stopping"
        else:
            status = "up"
        rows[broker_id] = BrokerRow(broker_id, addresses[broker_id], broker.rack, status)
    return rows


def add_replica_counts(rows: Mapping[int, BrokerRow], partitions: Iterable[PartitionState]) -> None:
    """Add each partition to its brokers' counts of replicas, leaders and lagging replicas."""
    for partition in paced(partitions):
        lagging = lagging_replicas(partition)
        for row in filter(None, map(rows.get, partition.replicas)):
            row.replicas += 1
            row.leads += row.broker_id == partition.leader_id
            row.behind += row.broker_id in lagging


def cluster_facts_from_metadata(
    state: ClusterState,
    topics: Iterable[TopicMetadata],
    rows: Mapping[int, BrokerRow],
    *,
    node_id: int,
    controller_id: int | None,
    auto_join: bool,
) -> ClusterFacts:
    """Return what the broker `node_id` knows about the brokers and about `topics`."""
    partitions, targets, topic_settings, eligible_leaders = [], {}, {}, {}
    for topic in topics:
        min_insync_replicas = state.min_insync_replicas(topic.name)
        if state.unclean_election_allowed(topic.name):
            topic_settings[topic.name] = {UNCLEAN: "true"}
        for partition in paced(topic.partitions):
            partition_fields = (
                topic.name,
                partition.index,
                partition.leader_id,
                partition.replicas,
                partition.isr,
            )
            required = partition.required_in_sync(min_insync_replicas)
            partitions.append(
                PartitionState(*partition_fields, required, partition.adding_replicas)
            )
            if partition.leader_id is None:
                eligible_leaders[topic.name, partition.index] = frozenset(
                    (*partition.elr, *partition.last_known_elr)
                )
            if partition.is_reassigning:
                targets[topic.name, partition.index] = partition.target_replicas
    unfenced_rows = {i: row for i, row in rows.items() if row.state != "fenced"}
    settings = {broker_id: {DRAINED.name: "true"} for broker_id in drained_brokers(state)}
    settings.setdefault(node_id, {})[AUTO_JOIN_SETTING] = str(auto_join).lower()
    no_response_reason = f"broker {node_id} gets no response from it"
    return ClusterFacts(
        addresses=[
            AddressFacts(
                row.address,
                broker_id,
                no_response_reason if row.state == "silent" else None,
                brokers_seen=frozenset(unfenced_rows),
                controller_id=controller_id,
            )
            for broker_id, row in unfenced_rows.items()
        ],
        partitions=partitions,
        places={i: BrokerPlace(_host(row.address), row.rack) for i, row in unfenced_rows.items()},
        settings=settings,
        topic_settings=topic_settings,
        targets=targets,
        eligible=eligible_leaders,
        fenced_brokers={i: row.address for i, row in rows.items() if i not in unfenced_rows},
    )


def _host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


def add_node_reports(
    facts: ClusterFacts, snapshot: ClusterPollResult, *, visible: TopicNameMasker | None
) -> ClusterFacts:
    """Add what the nodes have reported. `visible` is None if the user may see every topic."""
    # `facts.unseen` lists the parts of the cluster that could not be checked.
    unchecked_parts, silent_voters, voters = [*facts.unseen], [], {}
    reports = {
        broker_id: pulse.problems if pulse.HasField("problems") else None
        for broker_id, pulse in snapshot.pulses.items()
    }
    if (quorum := snapshot.quorum) is not None:
        reports.setdefault(
            quorum.leader_id, quorum.problems if quorum.HasField("problems") else None
        )
        voters = {
            voter.node_id: uuid_text(voter.directory_id) if voter.directory_id else ""
            for voter in quorum.voters
        }
        silent_voters = [
            voter.node_id
            for voter in quorum.voters
            if is_voter_absent(voter.silent_ms if voter.HasField("silent_ms") else None)
        ]
    elif any(address.controller_id is not None for address in facts.addresses):
        unchecked_parts.append(UncheckedPart("the controllers", UncheckedReason.NO_RESPONSE))
    problems: list[ReportedProblem] = []
    for node_id, report in sorted(reports.items()):
        if report is None:
            unchecked_parts.append(
                UncheckedPart(f"the problems of node {node_id}", UncheckedReason.OLD_VERSION)
            )
        else:
            problems += _visible_problems(f"node {node_id}", report, visible)
    return replace(
        facts, problems=problems, voters=voters, silent_voters=silent_voters, unseen=unchecked_parts
    )


def _visible_problems(
    node: str, report: str, visible: TopicNameMasker | None
) -> Iterator[ReportedProblem]:
    for problem in decode_problems(report if visible is None else visible.report(report), node):
        if visible is None or problem.kind.startswith(_FILTERABLE_KIND_PREFIXES):
            yield problem
        else:
            cause = f"it reports the problem {problem.kind}"
            yield replace(problem, cause=cause).with_steps(REMEDY_STEP_FOR_HIDDEN_TOPICS)
