"""The advice for partitions without a leader whose logs this broker has rescued.

A broker *rescues* a log if somebody removes its files: it writes the open segments to the disk
again (storage/repair/removed_files.py). The next start opens that log. An unclean election would
replace it with an empty one, so no remedy here contains an election (SAFETY.md, rule 63). The
restarted broker reports what is still missing.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import restart_step
from ottla.core.health.steps import Action, manual_step
from storage.errors import DISK_FULL_ERRNOS
lazy from storage.repair.removed_files import RemovedFilesRescue


def rescued_logs_problem(broker_id: int, rescues: Sequence[RemovedFilesRescue]) -> Problem:
    """Return one problem for all `rescues`, because one restart ends them all."""
    names = sorted(rescue.log.name for rescue in rescues)
    cause = f"{named('partition', names)} without a leader, because somebody removed files"
    restart = restart_step(broker_id)
    for rescue in rescues:
        if (error := rescue.error) is not None:
            path = rescue.log.directory.path
            if error.errno in DISK_FULL_ERRNOS:
                action, text = Action.ENLARGE_DISK, f"make room in {path} for these files"
            else:
                action, text = Action.REPAIR_DISK, f"let the broker write to {rescue.log.folder}"
            return Problem.with_steps(
                ProblemKind.LOG_DAMAGED,
                f"{cause}. The broker has some of them open, but could not write them again "
                f"({error.strerror}). It tries again when it stops, so do not kill it",
                manual_step(action, text, node_ids=[broker_id], path=path),
                restart,
                replace(
                    restart, text=f"{restart.text}, which loses them", loses_records=True
                ).only_if("only if that is impossible"),
            )
    if incomplete := [rescue for rescue in rescues if rescue.missing_count]:
        count = sum(rescue.missing_count for rescue in incomplete)
        folders = [rescue.log.folder for rescue in incomplete]
        text = (
            f"put back the missing .log files of {named('folder', folders)} without replacing a "
            "file"
        )
        return Problem.with_steps(
            ProblemKind.LOG_DAMAGED,
            f"{cause}. The broker has written the open segments again, but {count} more "
            f"{'is' if count == 1 else 'are'} missing",
            manual_step(Action.REPAIR_DISK, text, node_ids=[broker_id], path=folders[0]),
            restart,
            replace(restart, text=f"{restart.text}, which keeps the other records").only_if(
                "if that is impossible"
            ),
        )
    return Problem.with_steps(
        ProblemKind.LOG_DAMAGED, f"{cause}. The broker has written all their records again", restart
    )
