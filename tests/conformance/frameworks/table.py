"""Runs a framework for its row, and writes the last section of clients/COMPATIBILITY.md."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.conformance.frameworks.catalog import FRAMEWORKS, Framework
from tests.conformance.frameworks.installation import Unavailable
from tests.conformance.frameworks.trial import Trial
from tests.conformance.frameworks.verdict import Phase, Verdict

_HEADING = "\n## Frameworks\n"
_INTRODUCTION = """
Last run {made}.
A small program processes about 30 records a second on three brokers. The program is
killed with SIGKILL and restarted, and then each broker in turn. A gap is the longest wait for a
new record of one key. The gap of the restart includes a session time-out of 6 s.
The gap of a killed broker varies by seconds between runs, because it includes the client's
[wait before it reconnects](../docs/develop/clients.md#settings-that-suit-a-client).
If Connect is killed during a transaction, its restart
[takes a minute](../docs/develop/frameworks.md#kafka-connect).
[Frameworks](../docs/develop/frameworks.md) describes the programs and their settings.
Faust is killed after its first commit. Killed earlier, it loses records, also on Apache Kafka.

| framework | version | checked | verdict | records | duplicates \
| gap: restart, s | gap: killed broker, s |
|---|---|---|---|--:|--:|--:|--:|
"""
_PROBLEM_LENGTH_MAX = 200


@dataclass(frozen=True, slots=True)
class Row:
    """The verdict of a framework, or the reason why it did not run."""

    framework: Framework
    result: Verdict | str
    version: str = ""
    logs: Path | None = None
    """The folder that a failed trial leaves behind."""

    def text(self) -> str:
        fields = [self.framework.title, self.version, self.framework.promise.value]
        if isinstance(self.result, str):
            fields += [f"not run: {self.result}", "", "", "", ""]
        else:
            fields += _verdict_fields(self.result)
        return f"| {' | '.join(fields)} |"


def run_row(framework: Framework) -> Row:
    """Install a framework and run its trial. Raises ClientError if the installation fails."""
    try:
        installation = framework.install()
    except Unavailable as reason:
        return Row(framework, str(reason))
    folder = Path(tempfile.mkdtemp(prefix="ottla-framework-"))
    with ExitStack() as stack:
        verdict = Trial(framework.pipeline(installation, folder, stack)).run(framework.promise)
    if verdict.problems:
        return Row(framework, verdict, installation.version, folder)
    shutil.rmtree(folder)
    return Row(framework, verdict, installation.version)


def split_page(page: str) -> tuple[str, str]:
    """Return the part about clients and the section about frameworks."""
    clients, heading, rest = page.partition(_HEADING)
    return clients, heading + rest


def section(rows: Sequence[Row], made: str, before: str = "") -> str:
    """Frameworks without a row keep their line of `before`, an earlier text of the section."""
    defaults = [Row(framework, "not selected").text() for framework in FRAMEWORKS.values()]
    lines = {_title(line): line for line in defaults}
    for line in (*before.splitlines(), *(row.text() for row in rows)):
        if _title(line) in lines:
            lines[_title(line)] = line
    return _HEADING + _INTRODUCTION.format(made=made) + "\n".join(lines.values()) + "\n"


def _title(line: str) -> str:
    return line.partition(" | ")[0]


def _verdict_fields(verdict: Verdict) -> list[str]:
    problems = " ".join("; ".join(verdict.problems).replace("|", " ").split())
    gaps_ms = [verdict.gaps_ms.get(phase) for phase in (Phase.PROGRAM_KILLED, Phase.BROKER_KILLED)]
    return [
        f"**✗** {problems[:_PROBLEM_LENGTH_MAX]}" if verdict.problems else "✓",
        f"{verdict.sent:,}",
        f"{verdict.duplicates:,}",
        *("" if gap_ms is None else f"{gap_ms / 1_000:.1f}" for gap_ms in gaps_ms),
    ]
