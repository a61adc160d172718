"""Decides which registrations the active controller refuses before it proposes them. Pure.

Only the active controller knows whether a broker is alive, so these checks are not part of the
decision in the metadata log. They therefore apply at every `metadata.version`.

An *incarnation* is one run of a broker's process. A *session* is its stream to the active
controller. Numbered rules refer to tests/SAFETY.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from controller.decisions.upgrades import NodeRelease
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState
from controller.quorum.remedies import quorum_recovery_steps
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from ottla.core.identifiers import Uuid

REMEMBERED_REFUSALS_MAX: Final = 16
"""The most refused incarnations that are remembered."""
REPORT_REFUSAL_AFTER_MS: Final = 3_000
"""Refusals are reported as a problem once they last this long. A restarted broker can be refused
for a moment, until its previous process is fenced.
"""
REPORT_REFUSAL_FOR_MS: Final = 60_000
"""How long the problem is still reported after the last refusal."""
NO_SESSION_ERROR_SUFFIX: Final = ", unless the first has ended and its lease has not"
"""The suffix of the error message if the registered broker has no session, and so may be dead."""
UNKNOWN_QUORUM_REMEDY_STEPS: Final = (
    manual_step(Action.MOUNT_DISK, "start the controllers with their old metadata folders"),
    *quorum_recovery_steps(None, "if those are lost"),
    manual_step(Action.EMPTY_FOLDER, "empty its log.dirs", loses_records=True).only_if(
        "if the broker's data is not needed"
    ),
)


def check_metadata_version(state: ClusterState, software: NodeRelease) -> None:
    """Raise INVALID_REGISTRATION if the broker cannot run at the cluster's `metadata.version`.

    A broker of any release then stops and prints the message of this error.
    """
    fault = software.level_support_fault(finalized_level(state))
    if fault is not None:
        raise ProtocolError(ErrorCode.INVALID_REGISTRATION, fault)


def check_id_is_free(
    state: ClusterState, command: pb.RegisterBroker, *, has_session: bool, was_heard: bool
) -> None:
    """Raise DUPLICATE_BROKER_REGISTRATION unless the registered incarnation is dead.

    See SAFETY.md, rule 23. `has_session` is whether that incarnation has a session. `was_heard` is
    whether it has sent a message within the time of a lease.

    A new active controller has no sessions yet. It immediately accepts only a process with the same
    address and directories, as after a restart. Other processes wait until the broker is fenced.
    """
    before = state.brokers.get(command.broker_id)
    if before is None or before.incarnation_id == command.incarnation_id:
        return
    address = (before.internal_host, before.internal_port)
    if has_session:
        is_alive = was_heard or not before.fenced
    else:
        is_restart = address == (command.internal_host, command.internal_port) and (
            {directory.directory_id for directory in command.directories}
            == set(before.directory_ids)
        )
        is_alive = before.active and not is_restart
    if is_alive:
        raise ProtocolError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            f"broker {command.broker_id} runs at {before.internal_host}:{before.internal_port}, "
            f"and a second process at {command.internal_host}:{command.internal_port} has the same "
            f"node.id{'' if has_session else NO_SESSION_ERROR_SUFFIX}",
        )


def check_logs_match_metadata(
    state: ClusterState, offset: int, command: pb.RegisterBroker, topic_ids: Sequence[Uuid]
) -> None:
    """Raise LOG_DIR_NOT_FOUND if this metadata does not describe the broker's logs.

    See SAFETY.md, rule 24. `offset` is the offset of the metadata. `topic_ids` are some of the
    topics whose logs the broker has.
    """
    if not topic_ids:
        return
    broker_id = command.broker_id
    before = state.brokers.get(broker_id)
    known_directory_ids = set(() if before is None else before.directory_ids)
    knows_a_directory = any(
        directory.directory_id in known_directory_ids for directory in command.directories
    )
    if not knows_a_directory and not any(
        topic_id in state.topics or topic_id in state.deleted_topics for topic_id in topic_ids
    ):
        raise ProtocolError(
            ErrorCode.LOG_DIR_NOT_FOUND,
            f"the controllers know neither the log directories of broker {broker_id} nor the "
            "topics in them, so their metadata is new or belongs to another cluster",
        )
    # A broker epoch is a metadata offset, so the two can be compared.
    last_epoch = max(directory.broker_epoch for directory in command.directories)
    if last_epoch > offset:
        raise ProtocolError(
            ErrorCode.LOG_DIR_NOT_FOUND,
            f"broker {broker_id} has used metadata of offset {last_epoch}, and that of the "
            f"controllers ends at {offset}, so it is new or was restored from an old copy",
        )


def check_no_metadata_lost(
    image: MetadataImage, broker_id: int, seen: control_pb2.MetadataPosition
) -> None:
    """Raise LOG_DIR_NOT_FOUND if the broker has seen changes that this metadata lacks (rule 24)."""
    if not image.was_at_offset_in_epoch(seen.controller_epoch, seen.offset):
        raise ProtocolError(
            ErrorCode.LOG_DIR_NOT_FOUND,
            f"broker {broker_id} has seen the metadata up to offset {seen.offset} of controller "
            f"epoch {seen.controller_epoch}, and that of the controllers lacks these changes, so "
            "it is new or was restored from an old copy",
        )


def refusal_problem(refusal: ProtocolError) -> Problem | None:
    """Return the problem to report in the cluster's status for a refusal that this module raised.

    Returns None if the error code has no such problem.
    """
    cause = refusal.message or ""
    match refusal.code:
        case ErrorCode.DUPLICATE_BROKER_REGISTRATION:
            remedy = "stop one of them, and give it a node.id and log.dirs of its own"
            step = manual_step(Action.CHANGE_SETTINGS, remedy)
            return Problem.with_steps(ProblemKind.DUPLICATE_NODE_ID, cause, step)
        case ErrorCode.LOG_DIR_NOT_FOUND:
            return Problem.with_steps(
                ProblemKind.UNKNOWN_QUORUM, cause, *UNKNOWN_QUORUM_REMEDY_STEPS
            )
        case _:
            return None


class RefusedRegistrations:
    """Remembers recently refused registrations, so that the cluster's status can report them."""

    def __init__(self) -> None:
        self._recent: dict[Uuid, tuple[Problem, int, int]] = {}
        """Maps each incarnation to its problem and the times of its first and last refusal."""

    def note(self, command: pb.RegisterBroker, refusal: ProtocolError, now_ms: int) -> None:
        """Record a refusal. If too many are remembered, forget the least recent one."""
        problem = refusal_problem(refusal)
        if problem is None:
            return
        _, first_ms, _ = self._recent.pop(command.incarnation_id, (problem, now_ms, now_ms))
        self._recent[command.incarnation_id] = (problem, first_ms, now_ms)
        if len(self._recent) > REMEMBERED_REFUSALS_MAX:
            del self._recent[next(iter(self._recent))]

    def forget(self, command: pb.RegisterBroker) -> None:
        self._recent.pop(command.incarnation_id, None)

    def problems(self, now_ms: int) -> list[Problem]:
        current = (
            problem
            for problem, first_ms, last_ms in self._recent.values()
            if last_ms - first_ms >= REPORT_REFUSAL_AFTER_MS
            and now_ms - last_ms < REPORT_REFUSAL_FOR_MS
        )
        return list(dict.fromkeys(current))
