"""`ottla group export-offsets`: write the offsets of groups as a file for `reset-offsets`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.resources.offset_sources import read_group
from ottla.cli.terminal.output import print_json, say, visible
lazy from ottla.cli.resources import offset_files


def export_offsets(
    group_ids: Annotated[list[str], typer.Argument(metavar="GROUP…", help="Ids of groups.")],
    topic: Annotated[
        list[str] | None,
        typer.Option(
            "--topic", metavar="TOPIC[:P,P…]", help="Only this topic or partitions. Repeatable."
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            metavar="FILE",
            help="Write the CSV to this file. If the export fails, an existing file stays.",
        ),
    ] = None,
    with_group: Annotated[
        bool,
        typer.Option("--with-group", help="Begin each line with the group, as for several groups."),
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Print the offsets of groups as CSV, for 'reset-offsets --from-file' or Kafka's tool.

    A line has the topic, the partition and the offset. A partition without an offset has no line.

    Examples:

      ottla group export-offsets payments --output payments.csv

      ottla group export-offsets payments billing --topic orders
    """
    with common.admin(bootstrap) as admin:
        offsets_by_group = {
            group_id: read_group(admin, group_id, topic or []).offsets for group_id in group_ids
        }
    rows = [
        {"group": group_id, "topic": name, "partition": index, "offset": offset}
        for group_id, offsets in offsets_by_group.items()
        for (name, index), offset in offsets.items()
    ]
    with_group = with_group or len(offsets_by_group) > 1
    if output is not None:
        offset_files.save_csv(
            output, offset_files.csv_text(offsets_by_group, with_group=with_group)
        )
    if json_output:
        print_json(rows)
    elif output is None:
        offset_files.print_csv(offset_files.csv_text(offsets_by_group, with_group=with_group))
    else:
        say(visible(f"Wrote {len(rows)} offset{'' if len(rows) == 1 else 's'} to {output}."))
