"""`ottla apply`: make a cluster's topics, settings, users, ACLs, quotas and schemas match a file.

`ottla.tools.apply` does the work. It parses the file into a `Declaration`, and compares that with
the cluster to get a `Plan` of steps. A risky step, such as one that can remove records, needs a
`Consent`, which is one of the `--allow-…` options. A plan's *refusals* are errors that no option
can override.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Collection
from pathlib import Path
from typing import Annotated, Final

import typer

from ottla.cli.moves.reassign import ThrottleOption, parse_throttle
from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.exclusive import exclude
from ottla.cli.options.registry import RegistryOption, registry_of
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import (
    ReaderGone,
    RetryReporter,
    fail,
    note,
    print_json,
    say,
    visible,
)
from ottla.client.settings.target import Target, find_target
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
lazy from ottla.cli.moves.goals import wait_for
lazy from ottla.client.administration.registry_address import find_registry
lazy from ottla.client.errors import ConnectionLostError, DeadlineError, NoClusterError
lazy from ottla.client.inspection.plan_basis import unchanged_topics
lazy from ottla.core.text.terminal_input import read_standard_input
lazy from ottla.core.text.text_files import BYTES_MAX, decode_text
lazy from ottla.schemas.client import RegistryError
lazy from ottla.tools.apply.execution import Applier, ApplyError
lazy from ottla.tools.apply.model import Declaration
lazy from ottla.tools.apply.plan import Consent, Plan
lazy from ottla.tools.apply.planner import Options
lazy from ottla.tools.apply.reader import parse_declaration, read_declaration

BAD_FILE: Final = 2
"""The exit code if the file has a fault."""
DIFFERS: Final = 3
"""The exit code of `--check` if the cluster differs from the file."""
NAMES_SHOWN_MAX: Final = 5
RETRY_SECONDS: Final = 1.0

ApplyOption = Annotated[
    Path | None,
    typer.Option(
        "--apply",
        metavar="FILE",
        help="Create the topics, users and more of a file for 'ottla apply'.",
    ),
]


def apply(
    file: Annotated[Path, typer.Argument(help="A YAML or JSON file, or - for standard input.")],
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    check: Annotated[
        bool, typer.Option("--check", help="Exit with 3 if the cluster differs from the file.")
    ] = False,
    prune: Annotated[
        bool,
        typer.Option(
            "--prune",
            help="Remove the settings, users, rights and quotas that the file's sections do not "
            "name. Topics and subjects stay.",
        ),
    ] = False,
    allow_data_loss: Annotated[
        bool, typer.Option("--allow-data-loss", help="Allow changes that can remove records.")
    ] = False,
    allow_repartition: Annotated[
        bool, typer.Option("--allow-repartition", help="Allow more partitions, which moves keys.")
    ] = False,
    allow_lockout: Annotated[
        bool, typer.Option("--allow-lockout", help="Allow changes that can end your own access.")
    ] = False,
    allow_lifting_denials: Annotated[
        bool, typer.Option("--allow-lifting-denials", help="Allow changes that lift a denial.")
    ] = False,
    reset_passwords: Annotated[
        bool, typer.Option("--reset-passwords", help="Set the passwords that cannot be compared.")
    ] = False,
    development: Annotated[
        bool,
        typer.Option(
            "--development",
            help="Fit the file to a small or open cluster, and ignore its cluster-id.",
        ),
    ] = False,
    wait: Annotated[
        float,
        typer.Option(
            parser=units.seconds,
            metavar="DURATION",
            help="How long to wait for a cluster that is starting, such as 10m.",
        ),
    ] = 0,
    yes: YesOption = False,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    throttle: ThrottleOption = None,
) -> None:
    """Make topics, settings, users, rights, quotas and schemas match a file.

    The command only shows its plan, unless you add --execute. 'ottla export' writes such a file.

    Examples:

      ottla apply ottla.yaml

      ottla apply ottla.yaml --execute

      ottla apply ottla.yaml --check --cluster production
    """
    exclude({"--check": check, "--execute": execute})
    execute = is_executed(dry_run, execute, by_default=False)
    rate = parse_throttle(throttle)
    declaration = read_file(file, needs_passwords=execute and not development)
    options = Options(prune=prune, reset_passwords=reset_passwords, development=development)
    is_allowed = {
        Consent.DATA_LOSS: allow_data_loss,
        Consent.REPARTITION: allow_repartition,
        Consent.LOCKOUT: allow_lockout,
        Consent.LIFTED_DENIAL: allow_lifting_denials,
    }
    consents = {consent for consent in Consent if is_allowed[consent]}
    target, deadline, report_retry = (
        find_target(bootstrap),
        time.monotonic() + wait,
        RetryReporter(),
    )
    while True:
        try:
            with common.admin(target) as admin:
                applier = Applier(admin, lambda: registry_of(target, registry), rate)
                plan = applier.plan(declaration, options)
                if not (plan.refusals or check) and (wait or not execute):
                    _validate(applier, plan)
                _show_plan(plan, target, consents, quiet=json_output)
                is_refused = bool(plan.obstacles(consents) if execute else plan.refusals)
                if execute and not is_refused:
                    if must_ask(yes):
                        with unchanged_topics(admin, plan.topics):
                            confirm(_removal_lines(plan), "Apply")
                    applier.execute(plan, consents)
                    if plan.goals:
                        wait_for(admin, plan.goals)
            break
        except OttlaError as error:
            if time.monotonic() >= deadline or not _is_cluster_starting_error(error):
                raise
            report_retry(f"Waiting for the cluster: {error}")
            time.sleep(RETRY_SECONDS)
    with contextlib.suppress(ReaderGone):
        if json_output:
            _print_json(plan, executed=execute and not is_refused)
        elif not is_refused:
            say(_summary_text(plan, executed=execute))
    if is_refused:
        reasons = plan.obstacles(consents) if execute else plan.refusals
        fail("\n  ".join(["nothing was changed:", *map(visible, reasons)]))
        raise typer.Exit(1)
    if check and plan.steps:
        raise typer.Exit(DIFFERS)


def read_file(file: Path, *, needs_passwords: bool) -> Declaration:
    """Read a declaration from a file or standard input. Ends the command if it has a fault."""
    try:
        if str(file) != "-":
            return read_declaration(file, needs_passwords=needs_passwords)
        name, data = "standard input", read_standard_input(BYTES_MAX + 1)
        return parse_declaration(
            decode_text(data, name), Path(name), needs_passwords=needs_passwords
        )
    except ConfigError as error:
        fail(visible(str(error)))
        raise typer.Exit(BAD_FILE) from None


def apply_at_start(wanted: Declaration, target: Target, *, quiet: bool) -> bool:
    """Apply a file to the cluster that `ottla up` has just started, and return whether that worked.

    An error is printed, not raised.
    """
    try:
        with common.admin(target) as admin:
            # Use this cluster's own registry. OTTLA_SCHEMA_REGISTRY may point to another cluster's.
            applier = Applier(admin, lambda: registry_of(target, find_registry(admin.cluster).url))
            plan = applier.plan(wanted, Options(development=True))
            _show_plan(plan, target, (), quiet=quiet)
            applier.execute(plan)
    except OttlaError as error:
        fail(str(error))
        note("The cluster runs. Finish with 'ottla apply FILE --development --execute'.")
        return False
    if not quiet:
        say(_summary_text(plan, executed=True))
    return True


def _validate(applier: Applier, plan: Plan) -> None:
    """Let the cluster validate the plan, without changing anything.

    If the user is not authorized to make the changes, that adds a warning to the plan instead of
    raising an error.
    """
    try:
        applier.validate(plan)
    except ProtocolError as error:
        if not error.code.name.endswith("AUTHORIZATION_FAILED"):
            raise
        plan.warnings.append(f"you may not execute this plan: {error}")


def _is_cluster_starting_error(error: BaseException | None) -> bool:
    """Return whether the error may only mean that the cluster has not finished starting."""
    if isinstance(error, ApplyError):
        error = error.__cause__
    if isinstance(error, ProtocolError):
        return error.code is ErrorCode.INVALID_REPLICATION_FACTOR
    if isinstance(error, RegistryError):
        return error.status in (0, 503)
    return isinstance(error, NoClusterError | ConnectionLostError | DeadlineError)


def _show_plan(plan: Plan, target: Target, consents: Collection[Consent], *, quiet: bool) -> None:
    for warning in plan.warnings:
        note(visible(f"warning: {warning}"))
    if quiet:
        return
    lines = [f"Cluster {plan.cluster_id} at {target.bootstrap}", *map(str, plan.steps)]
    for consent, reason in plan.risks:
        lines.append(f"! {reason}" + ("" if consent in consents else f" (needs {consent.value})"))
    for section, names in plan.unnamed.items():
        omitted = len(names) - NAMES_SHOWN_MAX
        names_text = ", ".join(names[:NAMES_SHOWN_MAX]) + (
            f" and {omitted:,} more" if omitted > 0 else ""
        )
        lines.append(f"These {section} are not in the file, and stay: {names_text}")
    # A closed pipe, as after `| head`, must not end the command successfully before it has applied
    # or checked the plan.
    with contextlib.suppress(ReaderGone):
        say("\n".join(map(visible, lines)))


def _removal_lines(plan: Plan) -> list[str]:
    """Return the steps that remove something, and the risks, for the confirmation prompt."""
    removed = [line for line in map(str, plan.steps) if line.startswith("-")]
    return removed + [risk.reason for risk in plan.risks]


def _summary_text(plan: Plan, *, executed: bool) -> str:
    if not plan.steps:
        return "Nothing to change."
    count = f"{len(plan.steps):,} change{'s' * (len(plan.steps) > 1)}"
    return f"Made {count}." if executed else f"Planned {count}; add --execute to apply the plan."


def _print_json(plan: Plan, *, executed: bool) -> None:
    print_json(
        {
            "cluster_id": plan.cluster_id,
            "changes": [str(step) for step in plan.steps],
            "risks": [{"needs": risk.consent.value, "reason": risk.reason} for risk in plan.risks],
            "refusals": plan.refusals,
            "warnings": plan.warnings,
            "not_in_file": plan.unnamed,
            "executed": executed,
        }
    )
