"""The folders that brokers have set aside with committed records (SAFETY.md, rule 60). Pure.

After an unclean election, a replica may have committed records that the new leader lacks. Its
broker then renames the log's folder (*sets it aside*) and copies the leader's log. A reassignment
may later remove that replica. The broker would look empty, although the renamed folder has the only
copy of some records. From `metadata.version` 30 on, a broker's registration therefore lists such
folders, also while the broker is stopped. The broker is not empty until an operator has deleted
each of them, or has accepted its loss (*given it up*).
"""

from __future__ import annotations

import os
from dataclasses import replace
from typing import Final

from controller.decisions.decision import Decision
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import folder_from_message
from controller.metadata.state import BrokerRegistration, ClusterState, SetAsideFolder
from ottla.core.health.remedies import salvage_steps, start_brokers_step
from ottla.core.health.steps import command_step
from ottla.protocol.calls.healing import Obstacle
from storage.names import parse_set_aside_folder_name

FOLDERS_SHOWN_MAX: Final = 3


def with_reported_folders(
    broker: BrokerRegistration, report: pb.SetAsideReport
) -> BrokerRegistration:
    """Return the registration after a report, or the same object if nothing changes.

    The folders of a log directory that is offline or missing stay listed, since its disk may
    return.
    """
    stored_folders = {replace(folder, is_given_up=False): folder for folder in broker.set_aside}
    reported = [
        stored_folders.get(folder, folder) for folder in map(folder_from_message, report.folders)
    ]
    in_unreported_directories = [
        folder for folder in broker.set_aside if folder.directory_id not in report.directory_ids
    ]
    folders = tuple(sorted({*reported, *in_unreported_directories}))
    return broker if folders == broker.set_aside else replace(broker, set_aside=folders)


def give_up_folders(state: ClusterState, command: pb.GiveUpFolders) -> Decision:
    """Record that an operator accepts the loss of exactly these folders.

    The folders are not deleted from their disks.
    """
    broker = state.brokers.get(command.broker_id)
    if broker is None:
        return Decision(pb.Result())
    named = set(map(folder_from_message, command.folders))
    folders = (
        replace(folder, is_given_up=True) if folder in named else folder
        for folder in broker.set_aside
    )
    return Decision(pb.Result(), [replace(broker, set_aside=tuple(folders))])


def folders_with_unaccepted_loss(
    state: ClusterState, broker_id: int | None
) -> list[SetAsideFolder]:
    """Return a broker's set-aside folders whose loss no operator has accepted."""
    broker = None if broker_id is None else state.brokers.get(broker_id)
    return (
        [] if broker is None else [folder for folder in broker.set_aside if not folder.is_given_up]
    )


def folder_text(folder: SetAsideFolder) -> str:
    count = folder.unlisted_count
    return f"{folder.path} and {count} unlisted beside it" if count else folder.path


def set_aside_folder_obstacle(state: ClusterState, broker_id: int | None) -> Obstacle | None:
    """Return why a broker without replicas is not empty, or None if it is empty."""
    if not (folders := folders_with_unaccepted_loss(state, broker_id)):
        return None
    paths = ", ".join(map(folder_text, folders[:FOLDERS_SHOWN_MAX]))
    if more := sum(1 + folder.unlisted_count for folder in folders[FOLDERS_SHOWN_MAX:]):
        paths += f" and {more} more"
    path, node_ids = folders[0].path, () if broker_id is None else (broker_id,)
    topic, _ = parse_set_aside_folder_name(os.path.basename(path)) or ("records", 0)
    steps = salvage_steps(path, topic, node_ids)
    if not all(map(state.is_active, node_ids)):  # only a running broker reports the deletion
        steps.insert(0, start_brokers_step(node_ids))
    words = ("reassign", "give-up", str(broker_id), "--execute")
    give_up = command_step("accept the loss with {}", *words, loses_records=True)
    return Obstacle.with_steps(
        f"broker {broker_id} may have the only copy of committed records in {paths}",
        *steps,
        give_up.only_if("only if that is impossible"),
    )
