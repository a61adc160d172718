"""`ottla leader elect`: run preferred or unclean leader elections.

An unclean election may choose a replica that lacks records. If the topic is copied to the *archive*
(the cluster's storage for backups and tiered records), the new leader restores the missing records
that the archive has. The command's output mentions this.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace
from typing import Annotated

import typer

from ottla.cli.moves.cluster_layout import sizes_of
from ottla.cli.moves.empty_replicas import targets_with_empty_replica
from ottla.cli.moves.reassign import TopicsOption
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import print_json, print_table, say, suggest
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.health.problems import named
lazy from ottla.client import Admin
lazy from ottla.client.administration.hidden import has_hidden_topics
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.inspection.demotion import demoted_brokers
lazy from ottla.client.model import PartitionDescription

app = typer.Typer(no_args_is_help=True)

_JUMP_NOTE = (
    "Offsets jump by at least 10,000,000,000 in each elected partition, so that no group skips new "
    "records. Internal topics and mirrors do not jump. Consumers need no reset, but a reader that "
    "plans by offsets, such as Spark with maxOffsetsPerTrigger, must be moved across the gap."
)
_ARCHIVE_NOTE = (
    "Records that are in the archive return with their offsets, before their partition serves. "
    "If the elected log has other records at those offsets, a restore point keeps the archive's."
)


@app.callback()
def leader() -> None:
    """Elect leaders."""


@app.command()
def elect(
    topics: TopicsOption = None,
    partition: Annotated[
        list[int] | None,
        typer.Option(
            "--partition", min=0, help="Only this partition. Requires one --topic. Repeatable."
        ),
    ] = None,
    unclean: Annotated[
        bool,
        typer.Option(
            "--unclean",
            help=(
                "If a partition has no leader, elect any live replica, even if it lacks "
                "acknowledged records."
            ),
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Elect the preferred leader of each partition.

    The exit code is 1 if a partition does not get its leader. The other elections still apply.
    With --unclean, a partition without a live replica begins empty on another broker if its
    broker is being drained or removed.

    Examples:

      ottla leader elect

      ottla leader elect --topic orders

      ottla leader elect --topic orders --partition 2 --unclean
    """
    if partition and len(topics or ()) != 1:
        raise typer.BadParameter("name the one topic with --topic", param_hint="--partition")
    if not is_executed(dry_run, execute, by_default=True):
        _preview_elections(bootstrap, topics, partition, unclean=unclean, json_output=json_output)
        return
    with common.admin(bootstrap) as admin:
        requested_partitions = None
        if topics:
            requested_partitions = [
                (description.name, index)
                for description in admin.describe_topics(topics)
                for index in (partition or [p.index for p in description.partitions])
            ]
        results = admin.elect_leaders(requested_partitions, unclean=unclean)
        if unclean:
            results |= _elect_empty_replicas(admin, results)
        elected_topics = {topic for (topic, _), error in results.items() if error is None}
        archive_note = (
            _topics_restored_from_archive(admin, elected_topics)[1]
            if unclean and elected_topics and not json_output
            else ""
        )
        next_steps = _give_up_advice(admin, results) if unclean and not json_output else []
    _show_results(results, json_output=json_output)
    if unclean and elected_topics and not json_output:
        say(_JUMP_NOTE)
    if archive_note:
        say(archive_note)
    for step in next_steps:
        suggest(step)
    if failed := [
        f"{topic}-{index}"
        for (topic, index), error in results.items()
        if error is not None and error.code is not ErrorCode.ELECTION_NOT_NEEDED
    ]:
        raise OttlaError(f"the election failed for {named('partition', sorted(failed))}")


def _elect_empty_replicas(
    admin: Admin, results: dict[tuple[str, int], ProtocolError | None]
) -> dict[tuple[str, int], ProtocolError | None]:
    """Add and elect an empty replica where a drain waits for an election that had no candidate.

    Returns the new results of these partitions.
    """
    without_candidate = [
        key
        for key, error in results.items()
        if error is not None and error.code is ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
    ]
    if not (targets := targets_with_empty_replica(admin, without_candidate)):
        return {}
    admin.alter_reassignments(targets)
    # If the topic allows unclean elections, the controller has already elected the new replica.
    return {
        key: None if error is None or error.code is ErrorCode.ELECTION_NOT_NEEDED else error
        for key, error in admin.elect_leaders([*targets], unclean=True).items()
    }


def _give_up_advice(
    admin: Admin, results: dict[tuple[str, int], ProtocolError | None]
) -> list[str]:
    """Return the next step for each dead broker that an uncleanly elected partition is leaving.

    Such a move waits for a second consent, because the broker may return with the lost records.
    """
    elected = {key for key, error in results.items() if error is None}
    topics_by_broker: dict[int, set[str]] = {}
    with contextlib.suppress(OttlaError):  # the election has succeeded in any case
        if elected and admin.has_goals():
            live_ids = {b.broker_id for b in admin.describe_cluster().brokers if not b.fenced}
            for move in admin.list_reassignments():
                if (move.topic, move.index) in elected:
                    for broker_id in set(move.removing) - live_ids:
                        topics_by_broker.setdefault(broker_id, set()).add(move.topic)
    return [
        f"The move waits for broker {broker_id}, which may return with the lost records. If it is "
        f"gone for good, run 'ottla reassign give-up {broker_id} --execute "
        f"{' '.join(f'--topic {topic}' for topic in sorted(topics))}'."
        for broker_id, topics in sorted(topics_by_broker.items())
    ]


def _show_results(
    results: dict[tuple[str, int], ProtocolError | None], *, json_output: bool
) -> None:
    if json_output:
        print_json(
            [
                {
                    "topic": topic,
                    "partition": index,
                    "elected": error is None,
                    "error": None if error is None else error.code.name,
                }
                for (topic, index), error in sorted(results.items(), key=lambda item: item[0])
            ]
        )
        return
    if not results:
        say("Every partition has its leader already.")
        return
    print_table(
        ["Topic", "#Partition", "Outcome"],
        [
            [
                topic,
                str(index),
                "elected" if error is None else f"{error.message} ({error.code.name})",
            ]
            for (topic, index), error in sorted(results.items(), key=lambda item: item[0])
        ],
    )


def _preview_elections(
    bootstrap: str | None,
    topics: list[str] | None,
    indexes: list[int] | None,
    *,
    unclean: bool,
    json_output: bool,
) -> None:
    """Show the partitions that need an election, and raise OttlaError if one would fail.

    Kafka's ElectLeaders request has no dry run, so the result is predicted from the metadata.
    """
    with common.admin(bootstrap) as admin:
        if not topics and has_hidden_topics(admin.cluster):
            raise OttlaError(
                "the election would include topics that you may not describe; ask for that "
                "right, or name your topics with --topic"
            )
        descriptions = admin.describe_topics(topics) if topics else admin.list_topics(internal=True)
        live_ids = [
            broker.broker_id for broker in admin.describe_cluster().brokers if not broker.fenced
        ]
        demoted_ids = demoted_brokers(admin, live_ids)
        without_live_replica = [
            (topic.name, partition.index)
            for topic in (descriptions if unclean else ())
            for partition in topic.partitions
            if set(partition.replicas).isdisjoint(live_ids)
        ]
        targets = targets_with_empty_replica(admin, without_live_replica)
    if indexes and max(indexes) >= len(descriptions[0].partitions):
        raise OttlaError(f"topic '{descriptions[0].name}' has no partition {max(indexes)}")

    def preferred(partition: PartitionDescription) -> int:
        # The first replica that is not demoted, or the first replica if all are demoted.
        return min(partition.replicas, key=demoted_ids.__contains__)

    def needs_election(partition: PartitionDescription) -> bool:
        if unclean:
            return partition.leader_id is None
        return partition.leader_id != preferred(partition)

    def with_empty_replica(topic: str, partition: PartitionDescription) -> PartitionDescription:
        return replace(
            partition, replicas=targets.get((topic, partition.index), partition.replicas)
        )

    pending_elections = [
        (topic.name, with_empty_replica(topic.name, partition), preferred(partition))
        for topic in descriptions
        for partition in topic.partitions
        if (not indexes or partition.index in indexes) and needs_election(partition)
    ]
    if unclean and pending_elections and not json_output:
        _show_unclean_election_loss(bootstrap, pending_elections)
    else:
        _show_pending_elections(pending_elections, json_output=json_output)
    failing: list[str] = []
    for name, partition, preferred_id in pending_elections:
        candidates = set(partition.replicas) if unclean else {preferred_id} & set(partition.isr)
        if candidates.isdisjoint(live_ids):
            failing.append(f"{name}-{partition.index}")
    if failing:
        cause = "no replica is live" if unclean else "the preferred leader is not in sync"
        raise OttlaError(f"the election would fail for {named('partition', failing)}: {cause}")


def _show_unclean_election_loss(
    bootstrap: str | None, elections: list[tuple[str, PartitionDescription, int]]
) -> None:
    """Show what an unclean election may lose, by the size of each live replica's log."""
    with common.admin(bootstrap) as admin:
        live_ids = [
            broker.broker_id for broker in admin.describe_cluster().brokers if not broker.fenced
        ]
        sizes_by_broker = sizes_of(admin, live_ids)
        archived, archive_note = _topics_restored_from_archive(
            admin, {topic for topic, _, _ in elections}
        )
    rows = []
    for topic, partition, _ in elections:
        sizes = {
            replica_id: sizes_by_broker[replica_id].get((topic, partition.index), 0)
            for replica_id in partition.replicas
            if replica_id in sizes_by_broker
        }
        logs = ", ".join(f"{broker_id}: {size:,}" for broker_id, size in sizes.items())
        outcome = "continues with one of these logs" if any(sizes.values()) else "begins EMPTY"
        if topic in archived:
            outcome = (
                f"{outcome} and the archive"
                if any(sizes.values())
                else "continues from the archive"
            )
        rows.append([topic, str(partition.index), logs, outcome if sizes else "no live replica"])
    print_table(["Topic", "#Partition", "Bytes by broker", "After the election"], rows)
    if archive_note:
        say(archive_note)
    lost = "Other records" if archive_note else "Records"
    say(f"{lost} that these logs lack are lost, unless their disk returns. Nothing was changed.")


def _topics_restored_from_archive(admin: Admin, topics: set[str]) -> tuple[set[str], str]:
    """Return the topics whose missing records an unclean election restores from the archive.

    The second result is a note about the archive for the user, or "".
    """

    def is_archived(topic: str) -> bool:
        if topic in ("__consumer_offsets", "__share_group_state", "_schemas"):
            return True
        names = ("remote.storage.enable", "ottla.backup.enable")
        entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic), names)
        return any(entry.value == "true" for entry in entries)

    try:
        refusal = admin.backup_status().refusal
        archived = set(filter(is_archived, topics - {"__transaction_state"}))
    except ProtocolError:  # the cluster has no archive, or this user may not ask
        return set(), ""
    if refusal:
        return set(), (
            f"The election does not bring back the archive's newer records, since {refusal}. "
            "'ottla backup status' shows what to do."
        )
    return archived, _ARCHIVE_NOTE if archived else ""


def _show_pending_elections(
    elections: list[tuple[str, PartitionDescription, int]], *, json_output: bool
) -> None:
    if json_output:
        print_json(
            [
                {"topic": t, "partition": partition.index, "elected": False}
                for t, partition, _ in elections
            ]
        )
    elif not elections:
        say("Every partition has its leader already.")
    else:
        print_table(
            ["Topic", "#Partition", "#Leader now", "#Preferred"],
            [
                [
                    topic,
                    str(partition.index),
                    "none" if partition.leader_id is None else str(partition.leader_id),
                    str(preferred),
                ]
                for topic, partition, preferred in elections
            ],
        )
