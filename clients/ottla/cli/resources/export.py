"""`ottla export`: print a cluster's configuration as a file for `ottla apply`."""

from __future__ import annotations

from typing import Annotated

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.registry import RegistryOption, registry_of
from ottla.cli.terminal.output import flush, note, print_json, write
from ottla.client.settings.target import find_target
from ottla.core.errors import OttlaError
lazy from ottla.client.administration.registry_address import NoRegistryError
lazy from ottla.schemas.client import RegistryError
lazy from ottla.tools.apply.model import SECTIONS
lazy from ottla.tools.apply.observer import forbidden_sections, observe
lazy from ottla.tools.apply.subjects import latest_schemas
lazy from ottla.tools.apply.writer import export_document, yaml_text


def export(
    only: Annotated[
        list[str] | None,
        typer.Option(
            "--only",
            metavar="SECTION,…",
            help="Some of settings, topics, consumer-groups, users, rights, quotas and schemas.",
        ),
    ] = None,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Print topics, settings, users, rights, quotas and schemas as a file for 'ottla apply'.

    The file has no passwords and no records.

    Examples:

      ottla export > ottla.yaml

      ottla export --only topics,schemas
    """
    sections = {section.strip() for text in only or SECTIONS for section in text.split(",")}
    if not sections.issubset(SECTIONS):
        raise typer.BadParameter(f"choose from {', '.join(SECTIONS)}", param_hint="--only")
    target = find_target(bootstrap)
    with common.admin(target) as admin:
        state = observe(admin, sections)
    if forbidden := forbidden_sections(state, sections):
        raise OttlaError(
            f"you lack describe or describe-configs for these sections: {', '.join(forbidden)}; "
            "choose the others with --only"
        )
    if "topics" in sections and not state.sees_all_topics:
        note("warning: the file has only the topics whose settings you may describe.")
    if "schemas" in sections:
        try:
            state.schemas = latest_schemas(registry_of(target, registry))
            state.sections.add("schemas")
        except NoRegistryError as error:
            if only:
                raise
            note(f"warning: the file has no schemas, because {error}")
        except RegistryError as error:
            raise OttlaError(f"{error}; --only can leave the schemas out") from None
    document = export_document(state, sections)
    if json_output:
        print_json(document)
    else:
        write(yaml_text(document).encode())
        flush()
