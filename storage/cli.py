"""`ottla log verify`, `dump` and `replay` read logs offline and change no file.

Exit codes: 0 no problem, 1 problems found, 2 wrong usage.
"""

from __future__ import annotations

import sys
import time
from typing import Annotated

import typer

from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.terminal.output import fail, flush, print_json, print_table, say, write
from ottla.core.errors import ConfigError, OttlaError
lazy from ottla.cli.options import common
lazy from ottla.client.producer import Producer
lazy from ottla.client.settings.target import find_target
lazy from storage.archive.stores import open_store
lazy from storage.directories.journal_view import with_journals
lazy from storage.inspection import show
lazy from storage.inspection.archive_dump import dump_archive
lazy from storage.inspection.check_inputs import CheckOptions
lazy from storage.inspection.committed import committed_records
lazy from storage.inspection.compare import (
    compare_replicas,
    group_all_together,
    group_by_name,
    group_by_topic_id,
)
lazy from storage.inspection.directory_check import check_directories
lazy from storage.inspection.dump import DumpError, dump_file, limit_rows
lazy from storage.inspection.rows import dump_checkpoints, row_json, row_text
lazy from storage.inspection.selection import LogFolder, LogSelection, select_logs
lazy from storage.vfs import OsVfs, Vfs

app = typer.Typer(no_args_is_help=True)

EXIT_PROBLEMS_FOUND = 1
_PROGRESS_EVERY_SECONDS = 2.0
FromOffsetOption = Annotated[
    int, typer.Option("--from", min=0, metavar="OFFSET", help="Start at this offset.")
]


@app.callback()
def log() -> None:
    """Check, print and replay logs on disk."""


@app.command()
def verify(
    paths: Annotated[
        list[str],
        typer.Argument(
            metavar="DIR…", help="Log directories (log.dirs), or partition folders in them."
        ),
    ],
    deep: Annotated[
        bool, typer.Option("--deep", help="Decompress every batch and check its records.")
    ] = False,
    compare: Annotated[
        bool,
        typer.Option(
            "--compare",
            help=(
                "Compare logs of the same name, or the given folders, even if their topic "
                "ids differ."
            ),
        ),
    ] = False,
    no_gaps: Annotated[
        bool,
        typer.Option("--no-gaps", help="Report missing offsets as errors."),
    ] = False,
    verbose: Annotated[
        bool,
        typer.Option("--verbose", "-v", help="Also list logs and replicas without a problem."),
    ] = False,
    json_output: JsonOption = False,
) -> None:
    """Check logs: batches, CRCs, indexes, epochs and producers; compare replicas.

    Only problems are listed: for each log its first error and its first warning, with a count of
    the others. An error means damage. A warning names something that the next start repairs or
    leaves aside. The exit code is 1 if there is an error, else 0.

    A problem names the verdict that a start reaches, its offsets, and what the broker then does.
    The verdicts are intact, torn, damaged, missing, foreign, unproven, leftover and deleted.

    Nothing is changed and no lock is taken. The command also works beside a running broker, on a
    read-only mount, and on log directories of Apache Kafka. If you name directories of several
    brokers, the replicas of each partition are compared batch by batch.

    Examples:

      ottla log verify .ottla/node-1/log

      ottla log verify --deep .ottla/node-*/log

      ottla log verify .ottla/node-1/log/orders-0 --json
    """
    vfs = _files_with_journals()
    try:
        selections = select_logs(vfs, paths)
        progress = _Progress(selections)
        options = CheckOptions(deep=deep, gaps_allowed=not no_gaps)
        directories = check_directories(
            vfs, selections, options, on_log=progress.log, progress=progress.read
        )
        group_of = group_by_topic_id
        if compare:
            group_of = (
                group_by_name
                if any(selection.whole for selection in selections)
                else group_all_together
            )
        comparisons = compare_replicas(
            vfs, directories, group_of=group_of, on_log=progress.on_compare
        )
    except ConfigError as error:
        raise typer.BadParameter(str(error)) from None
    except OSError as error:
        fail(_error_text(error))
        raise typer.Exit(EXIT_PROBLEMS_FOUND) from None
    if json_output:
        print_json(
            {
                "directories": [directory.as_json() for directory in directories],
                "comparisons": [comparison.as_json() for comparison in comparisons],
            }
        )
    else:
        for directory in directories:
            say(show.directory_line(directory))
            if not verbose:
                for line in show.problem_lines(directory):
                    say(line)
                continue
            if directory.logs:
                print_table(show.COLUMNS, show.table_rows(directory))
            for findings in [directory.findings, *(log.findings for log in directory.logs)]:
                for line in show.finding_lines(findings):
                    say(line)
        for comparison in comparisons:
            if verbose or comparison.differs:
                say(comparison.sentence())
        if comparisons and not verbose:
            say(show.replica_agreement_line(comparisons))
        say(show.summary_line(directories, sum(c.differs for c in comparisons)))
    errors = sum(
        d.findings.errors + sum(log.findings.errors for log in d.logs) for d in directories
    )
    if errors or any(comparison.differs for comparison in comparisons):
        raise typer.Exit(EXIT_PROBLEMS_FOUND)


@app.command()
def dump(
    paths: Annotated[
        list[str],
        typer.Argument(
            metavar="FILE…",
            help="Files ending in .log, .cut, .index, .timeindex or .txnindex, or a log's "
            "manifest; with --checkpoints: folders of partitions, or log directories; with "
            "--archive: topics, TOPIC-PARTITION, or keys of objects.",
        ),
    ],
    records: Annotated[
        bool, typer.Option("--records", help="Print the records of each batch as well.")
    ] = False,
    full: Annotated[
        bool, typer.Option("--full", help="Print keys and values at full length.")
    ] = False,
    from_offset: FromOffsetOption = 0,
    max_rows: Annotated[
        int | None,
        typer.Option(
            "--max",
            "-n",
            min=0,
            metavar="N",
            help="Print at most this number of batches, entries or records of each file.",
        ),
    ] = None,
    checkpoints: Annotated[
        bool,
        typer.Option(
            "--checkpoints", help="Print the checkpoints of logs: offsets, epochs, producers."
        ),
    ] = False,
    json_output: Annotated[
        bool, typer.Option("--json", help="Print a JSON object in each line.")
    ] = False,
    archive: Annotated[
        str | None,
        typer.Option("--archive", metavar="DIR-OR-URL", help="Read from this archive."),
    ] = None,
    point: Annotated[
        str | None,
        typer.Option(
            "--point",
            metavar="NAME",
            help="The name or generation of a restore point. Default: the newest records.",
        ),
    ] = None,
    cluster_id: Annotated[
        str | None,
        typer.Option("--cluster-id", metavar="ID", help="The cluster, if the archive has several."),
    ] = None,
) -> None:
    """Print the content of log files, or of an archive.

    Examples:

      ottla log dump .ottla/node-1/log/orders-0/00000000000000000000.log

      ottla log dump --records --from 42 --max 1 .ottla/node-1/log/orders-0/*.log

      ottla log dump .ottla/node-1/log/orders-0/manifest

      ottla log dump --checkpoints .ottla/node-1/log/orders-0

      ottla log dump --archive s3://backups/ottla --records orders-0
    """
    if archive is None and (point is not None or cluster_id is not None):
        raise typer.BadParameter("--point and --cluster-id need --archive")
    if archive is not None and checkpoints:
        raise typer.BadParameter("an archive has no checkpoints")
    vfs = _files_with_journals()
    is_intact = True
    for path in paths:
        try:
            if archive is not None:
                rows = dump_archive(
                    open_store(archive),
                    path,
                    cluster_id=cluster_id,
                    point=point,
                    from_offset=from_offset,
                    records=records,
                )
                rows = limit_rows(rows, max_rows, "record" if records else "batch")
            elif checkpoints:
                rows = dump_checkpoints(vfs, path)
            else:
                rows = dump_file(
                    vfs, path, from_offset=from_offset, max_rows=max_rows, records=records
                )
                if len(paths) > 1 and not json_output:
                    say(f"{path}:")
            for row in rows:
                is_intact = is_intact and row.get("crc_ok", True)
                line = row_json(row) if json_output else row_text(row, full=full)
                write(line.encode("utf-8", "replace") + b"\n")
        except ConfigError as error:
            raise typer.BadParameter(str(error)) from None
        except (OttlaError, OSError) as error:
            flush()
            fail(_error_text(error))
            is_intact = False
    flush()
    if not is_intact:
        raise typer.Exit(EXIT_PROBLEMS_FOUND)


@app.command()
def replay(
    folder: Annotated[
        str,
        typer.Argument(
            metavar="FOLDER", help="The folder of one log, which no broker uses, or a .cut file."
        ),
    ],
    to: Annotated[str, typer.Option("--to", metavar="TOPIC", help="The topic to write to.")],
    from_offset: FromOffsetOption = 0,
    partition: Annotated[
        int | None,
        typer.Option("--partition", min=0, help="Write to this partition. Default: by key."),
    ] = None,
    bootstrap: BootstrapOption = None,
) -> None:
    """Write the records of a folder that ends in -diverged, -damaged or -stray to a topic.

    The records keep their keys, values, headers, timestamps and order, and get new offsets. Records
    of aborted and unfinished transactions are left out. The topic must exist.

    Examples:

      ottla log replay .ottla/node-1/log/orders-0.*-diverged --to orders-recovered --partition 0
    """
    target = find_target(bootstrap)
    with common.admin(target) as admin:
        admin.describe_topic(to)
    written, problem = 0, None
    with Producer(
        target.bootstrap, options=common.client_options(security=target.security)
    ) as producer:
        try:
            for record in committed_records(_files_with_journals(), folder, from_offset):
                producer.send(
                    to,
                    record.value,
                    record.key,
                    partition=partition,
                    headers=record.headers,
                    timestamp_ms=record.timestamp,
                )
                written += 1
        except ConfigError as error:
            raise typer.BadParameter(str(error)) from None
        except (DumpError, OSError) as error:
            problem = _error_text(error)
    say(f"Wrote {written:,} records to {to}.")
    if problem is not None:
        fail(problem)
        raise typer.Exit(EXIT_PROBLEMS_FOUND)


def _files_with_journals() -> Vfs:
    """Return the file system, with the records that a power cut has left only in a journal."""
    return with_journals(OsVfs())


def _error_text(error: Exception) -> str:
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    return str(error)


class _Progress:
    """Prints a line to standard error every two seconds while a check runs."""

    def __init__(self, selections: list[LogSelection]) -> None:
        self._total = sum(len(selection.logs) for selection in selections)
        self._logs = 0
        self._bytes = 0
        self._current = ""
        self._due = time.monotonic() + _PROGRESS_EVERY_SECONDS

    def log(self, folder: LogFolder) -> None:
        """Note that the check of another log begins."""
        self._logs += 1
        self._current = folder.path
        self.read(0)

    def on_compare(self, name: str) -> None:
        self._current = f"comparing {name}"
        self.read(0)

    def read(self, count: int) -> None:
        """Count `count` more bytes, and print the progress if that is due."""
        self._bytes += count
        now = time.monotonic()
        if now >= self._due:
            self._due = now + _PROGRESS_EVERY_SECONDS
            done = f"{self._logs} of {self._total} logs, {self._bytes / 1e6:.0f} MB"
            sys.stderr.write(f"{done}: {self._current}\n")
            sys.stderr.flush()
