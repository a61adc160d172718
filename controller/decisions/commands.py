"""The table of commands, and the function that decides one. Pure.

A *command* is a request to change the metadata, as stored in the Raft log. To *decide* it means to
compute its result and the records that change the state. Every controller does that for each
committed command.

Each kind of command is a field of `Command` in proto/metadata.proto; its entry has the name of that
field. The entry defines who may send the command, which function decides it, its size limits
(bounds.py), and what the active controller adds to it (additions.py).
docs/internals/contributing.md describes how to add one.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from controller.decisions import (
    account_commands,
    acl_commands,
    archive_commands,
    broker_commands,
    config_commands,
    deletion_commands,
    directory_commands,
    election_commands,
    features,
    goal_commands,
    mirror_commands,
    partition_commands,
    quota_commands,
    reassignment_commands,
    removal_commands,
    set_aside_commands,
    token_commands,
    topic_commands,
    user_commands,
)
from controller.decisions.additions import (
    ProposalContext,
    add_account_timestamp,
    add_feature_level_support,
    add_mirror_change_timestamp,
    add_placement_inputs,
    add_token_times,
    fill_in_create_mirrored_topics,
    fill_in_create_topics,
    fill_in_delete_topics,
    fill_in_registration,
    fill_in_restore_topics,
)
from controller.decisions.bounds import (
    check_configs,
    check_new_topics,
    check_quota_counts,
    check_registration_size,
    check_restored_topics,
    check_token_command_size,
    make_count_check,
)
from controller.decisions.decision import CommandPosition, Decision, error_result
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState
from ottla.core.errors import ErrorCode, ProtocolError


class AllowedSender(Enum):
    """Who may send a command."""

    BROKER = "any broker, through the service Control"
    CONTROLLER = "the active controller alone"


@dataclass(frozen=True, slots=True)
class CommandSpec[Message]:
    """One entry of COMMANDS. `Message` is the type of the command's field."""

    sender: AllowedSender
    decide: Callable[..., Decision]
    """Returns the decision. It receives (state, message), or (state, position, message) if
    `depends_on_log_position` is true.
    """
    check_bounds: Callable[[Message], None] | None = None
    """Raises ProtocolError for a message that exceeds a limit."""
    add: Callable[[Message, ProposalContext], None] | None = None
    """Completes the message with values that only the active controller knows (additions.py)."""
    depends_on_log_position: bool = False
    """Whether the decision depends on the command's position in the metadata log."""


def _alter_users(state: ClusterState, command: pb.AlterScramCredentials) -> Decision:
    """Change credentials, and keep a user's deleted topics from a later user of the same name."""
    decision = user_commands.alter_scram_credentials(state, command)
    disowned = deletion_commands.disowning_records(state, decision.records)
    return Decision(decision.result, [*disowned, *decision.records])


BROKER, CONTROLLER = AllowedSender.BROKER, AllowedSender.CONTROLLER
COMMANDS: Final[Mapping[str, CommandSpec[Any]]] = {
    # the active controller and the brokers
    "activate_controller": CommandSpec(
        CONTROLLER, broker_commands.activate_controller, depends_on_log_position=True
    ),
    "register_broker": CommandSpec(
        BROKER,
        broker_commands.register_broker,
        check_registration_size,
        fill_in_registration,
        depends_on_log_position=True,
    ),
    "fence_broker": CommandSpec(CONTROLLER, broker_commands.fence_broker),
    "unfence_broker": CommandSpec(CONTROLLER, broker_commands.unfence_broker),
    "shut_down_broker": CommandSpec(BROKER, broker_commands.shut_down_broker),
    "unregister_broker": CommandSpec(BROKER, broker_commands.unregister_broker),
    "allocate_producer_ids": CommandSpec(BROKER, broker_commands.allocate_producer_ids),
    # replicas and leaders of partitions
    "alter_partitions": CommandSpec(BROKER, partition_commands.alter_partitions),
    "report_log_ends": CommandSpec(BROKER, partition_commands.report_log_ends),
    "report_replicas": CommandSpec(BROKER, partition_commands.report_replicas),
    "report_directories": CommandSpec(
        BROKER, directory_commands.report_directories, make_count_check("partitions")
    ),
    "elect_preferred_leaders": CommandSpec(BROKER, election_commands.elect_preferred_leaders),
    "elect_leaders": CommandSpec(
        BROKER, election_commands.elect_leaders, make_count_check("partitions")
    ),
    "reassign_partitions": CommandSpec(
        BROKER, reassignment_commands.reassign_partitions, make_count_check("partitions")
    ),
    "pursue_goals": CommandSpec(CONTROLLER, goal_commands.pursue_goals),
    "release_replicas": CommandSpec(
        BROKER, removal_commands.release_replicas, make_count_check("partitions")
    ),
    "give_up_replicas": CommandSpec(
        CONTROLLER, removal_commands.give_up_replicas, make_count_check("partitions")
    ),
    "give_up_folders": CommandSpec(CONTROLLER, set_aside_commands.give_up_folders),
    # what users create and configure
    "create_topics": CommandSpec(
        BROKER, topic_commands.create_topics, check_new_topics, fill_in_create_topics
    ),
    "delete_topics": CommandSpec(
        BROKER, deletion_commands.delete_topics, make_count_check("topics"), fill_in_delete_topics
    ),
    "note_missed_markers": CommandSpec(
        BROKER, deletion_commands.note_missed_markers, make_count_check("markers")
    ),
    "report_erased_replicas": CommandSpec(BROKER, deletion_commands.report_erased_replicas),
    "undelete_topic": CommandSpec(BROKER, deletion_commands.undelete_topic),
    "purge_expired_topics": CommandSpec(CONTROLLER, deletion_commands.purge_expired_topics),
    "create_partitions": CommandSpec(
        BROKER, topic_commands.create_partitions, make_count_check("topics"), add_placement_inputs
    ),
    "alter_configs": CommandSpec(BROKER, config_commands.alter_configs, check_configs),
    "alter_quotas": CommandSpec(BROKER, quota_commands.alter_quotas, check_quota_counts),
    "alter_scram_credentials": CommandSpec(
        BROKER, _alter_users, user_commands.check_credential_change_count
    ),
    "alter_account": CommandSpec(
        BROKER,
        account_commands.alter_account,
        account_commands.validate_account_change,
        add_account_timestamp,
    ),
    "create_acls": CommandSpec(
        BROKER, acl_commands.create_acls, make_count_check("acls", "access control entries")
    ),
    "delete_acls": CommandSpec(BROKER, acl_commands.delete_acls, make_count_check("filters")),
    "create_delegation_token": CommandSpec(
        BROKER, token_commands.create_delegation_token, check_token_command_size, add_token_times
    ),
    "renew_delegation_token": CommandSpec(
        BROKER, token_commands.renew_delegation_token, add=add_token_times
    ),
    "expire_delegation_token": CommandSpec(
        BROKER, token_commands.expire_delegation_token, add=add_token_times
    ),
    "remove_expired_tokens": CommandSpec(CONTROLLER, token_commands.remove_expired_tokens),
    "update_features": CommandSpec(
        BROKER,
        features.update_features,
        make_count_check("updates", "features"),
        add_feature_level_support,
    ),
    # the archive
    "commit_manifest": CommandSpec(BROKER, archive_commands.commit_manifest),
    "raise_archive_floors": CommandSpec(
        BROKER, archive_commands.raise_archive_floors, make_count_check("floors")
    ),
    "restore_topics": CommandSpec(
        BROKER, archive_commands.restore_topics, check_restored_topics, fill_in_restore_topics
    ),
    "finish_restores": CommandSpec(
        BROKER, archive_commands.finish_restores, make_count_check("topic_ids", "topics")
    ),
    "release_restores": CommandSpec(
        BROKER, archive_commands.release_restores, make_count_check("topic_ids", "topics")
    ),
    # mirrors
    "change_mirror": CommandSpec(
        BROKER,
        mirror_commands.change_mirror,
        mirror_commands.check_mirror_change_size,
        add_mirror_change_timestamp,
        depends_on_log_position=True,
    ),
    "delete_mirror_link": CommandSpec(BROKER, mirror_commands.delete_link),
    "create_mirrored_topics": CommandSpec(
        BROKER,
        mirror_commands.create_mirrored_topics,
        mirror_commands.check_mirror_creation_size,
        fill_in_create_mirrored_topics,
        depends_on_log_position=True,
    ),
    "follow_topics": CommandSpec(
        BROKER,
        mirror_commands.follow_topics,
        mirror_commands.check_follow_topics,
        add_placement_inputs,
    ),
}


def check_bounds(command: pb.Command) -> None:
    """Raise ProtocolError if the command exceeds a size limit. bounds.py lists the limits and
    codes.
    """
    kind = command.WhichOneof("kind")
    if kind is not None and (check := COMMANDS[kind].check_bounds) is not None:
        check(getattr(command, kind))


def fill_in_command(command: pb.Command, proposer: ProposalContext) -> None:
    """Complete a command that the active controller is about to propose."""
    kind = command.WhichOneof("kind")
    if kind is not None and (add := COMMANDS[kind].add) is not None:
        add(getattr(command, kind), proposer)


def decide(state: ClusterState, index: int, command: pb.Command) -> Decision:
    """Return the result of `command`, and the records that carry it out.

    The function is pure, and decides the same on every controller. Validation is part of the
    decision, because only the metadata log orders two concurrent requests. `index` is the position
    of the command in that log. A rejected command returns an error result and raises no exception.
    """
    try:
        return _decide(state, index, command)
    except ProtocolError as error:
        return Decision(error_result(error))


def apply(state: ClusterState, index: int, command: pb.Command) -> Decision:
    """Decide `command` and apply its records to `state`."""
    decision = decide(state, index, command)
    for record in decision.records:
        state.replay(record)
    return decision


def _decide(state: ClusterState, index: int, command: pb.Command) -> Decision:
    kind = command.WhichOneof("kind")
    # `activate_controller` is exempt from the check, because it carries the new epoch that it
    # begins.
    if kind != "activate_controller" and command.controller_epoch != state.controller_epoch:
        raise ProtocolError(
            ErrorCode.STALE_CONTROLLER_EPOCH,
            f"the command has controller epoch {command.controller_epoch}, but the active "
            f"controller has {state.controller_epoch}",
        )
    if kind is None:
        raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, "this version does not know the command")
    entry, message = COMMANDS[kind], getattr(command, kind)
    if entry.depends_on_log_position:
        return entry.decide(state, CommandPosition(index, command.controller_epoch), message)
    return entry.decide(state, message)
