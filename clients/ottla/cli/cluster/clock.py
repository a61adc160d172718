"""`ottla clock confirm`: accept a jump of the active controller's wall clock.

Retention and expiry delete data by the cluster's time, which follows that clock. A clock that
wrongly jumps forward would delete records too early, so the cluster does not follow a jump at once.
An operator *confirms* the jump with this command, after seeing what would expire.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import asdict
from time import sleep
from typing import Final

import typer

from ottla.cli.options import common, safeguards
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.output import ReaderGone, print_json, say
from ottla.core.clock import TOLERANCE_MS, ClusterTime
from ottla.core.errors import OttlaError
from ottla.core.health.problems import named
from ottla.core.text.positions import time_text
from ottla.core.text.units import offset_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.inspection.expiry import Expiry, expiry_at

_TOPICS_SHOWN_MAX: Final = 20
_POLLS_MAX: Final = 75
_POLL_SECONDS: Final = 0.2

app = typer.Typer(no_args_is_help=True, help="Confirm the time by which the cluster deletes.")


@app.command()
def confirm(
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Accept a jump of the controller's clock, so that retention and expiry follow it at once.

    If that clock is wrong, this deletes records too early. The command first lists what expires.
    '--dry-run' shows only that list and the clock's time.
    """
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        # With `validate_only`, the call only reads the cluster's time and the unconfirmed jump.
        time, expiry = admin.confirm_clock(validate_only=True), Expiry()
        if time.jump_ms > 0:
            expiry = expiry_at(admin, time.timestamp_ms + time.jump_ms)
        if time.jump_ms:
            lines = [
                f"The clock shows {_cluster_time_text(time)}.",
                *_lines_on_what_would_expire(time, expiry),
            ]
            if executed and must_ask(yes):
                safeguards.confirm(lines, "Delete by this time")
            elif not json_output:
                # A closed pipe, as after `| head`, must not keep the jump from being confirmed.
                with contextlib.suppress(ReaderGone):
                    say("\n".join(lines))
            if executed:
                time = _confirm_clock_jump(admin, time)
    if json_output:
        print_json({**time._asdict(), "executed": executed, "expires": asdict(expiry)})
    elif time.jump_ms:
        say(f"{'Confirmed' if executed else 'Would confirm'} {_cluster_time_text(time)}.")
    else:
        say(f"Nothing needs a confirmation. The cluster's time is {_cluster_time_text(time)}.")


def _lines_on_what_would_expire(time: ClusterTime, expiry: Expiry) -> Iterator[str]:
    if time.jump_ms < 0:
        yield "An earlier time expires nothing."
        return
    yield "At that time, these expire:"
    for name, count in [*expiry.records.items()][:_TOPICS_SHOWN_MAX]:
        yield f"- about {counted(count, 'record')} of topic {name}"
    if (omitted_count := len(expiry.records) - _TOPICS_SHOWN_MAX) > 0:
        yield f"- records of {counted(omitted_count, 'more topic')}, which --dry-run --json lists"
    if expiry.deleted_topics:
        yield f"- {named('deleted topic', expiry.deleted_topics)}, which cannot be undeleted then"
    if not expiry.is_complete:
        yield "- possibly records of topics that are offline, or that you may not describe"
    yield (
        "- any offsets of idle groups, tombstones, transactional ids, delegation tokens and "
        "restore points that are past their retention"
    )


def _confirm_clock_jump(admin: Admin, shown: ClusterTime) -> ClusterTime:
    """Confirm the clock's jump, and wait until the cluster has accepted it.

    `shown` is the time that was shown to the user. If the clock has jumped again since then, this
    raises OttlaError and confirms nothing.
    """
    time = admin.confirm_clock(validate_only=True)
    if not time.jump_ms:
        return time
    if abs(time.jump_ms - shown.jump_ms) > TOLERANCE_MS:
        raise OttlaError(
            f"nothing was confirmed: the clock has jumped again, to {_cluster_time_text(time)}"
        )
    time = admin.confirm_clock()
    for _ in range(_POLLS_MAX):
        if not admin.confirm_clock(validate_only=True).jump_ms:
            return time
        sleep(_POLL_SECONDS)
    raise OttlaError("the cluster still reports an unconfirmed time; check it with 'ottla doctor'")


def _cluster_time_text(time: ClusterTime) -> str:
    clock_text = time_text((time.timestamp_ms + time.jump_ms) // 1000 * 1000)
    return (
        f"{clock_text}, {offset_text(time.jump_ms)} the last confirmed time"
        if time.jump_ms
        else clock_text
    )
