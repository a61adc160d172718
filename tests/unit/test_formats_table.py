"""docs/operate/upgrading.md names the version in which each file is written."""

from __future__ import annotations

import re
from pathlib import Path

from broker.node.recovery import metadata_copy
from controller.quorum import bootstrap, first_users, raft_log_format, snapshot
from ottla.record.batch import MAGIC
from ottla.tools.local.plan import PLAN_VERSION
from storage.checkpoints import cache as checkpoints
from storage.directories import journal_format, marks
from storage.manifest import manifest
from storage.segments import transaction_index

TEXT = (Path(__file__).parents[2] / "docs/operate/upgrading.md").read_text("utf-8")
TABLE = TEXT.partition("### Formats and versions")[2]
WRITTEN = {
    "`meta.properties`": marks.FORMAT_VERSION,
    "`stop.mark`": marks.FORMAT_VERSION,
    "`appends.journal`": journal_format.FORMAT_VERSION,
    "`*.unreplayed`": journal_format.FORMAT_VERSION,
    "`checkpoints.lmdb`": checkpoints.FORMAT_VERSION,
    "`partition.metadata`": marks.PARTITION_METADATA_VERSION,
    "`moving`": marks.MOVING_FILE_VERSION,
    "`manifest`": manifest.VERSION,
    "`*.log`": MAGIC,
    "`*.txnindex`": transaction_index._VERSION,
    "`used-logs`": 0,  # it has no version field
    "`*.shortened` and `*.unknown-end`": 0,  # they are empty
    "`unwritten-audit.*`": 0,  # the file is empty
    "`pending-moves`": 0,  # it has no version field
    "`voter.mark`": int(bootstrap._MARK_VERSION_BY_LEVEL[-1]),
    "`metadata.copy`": metadata_copy.VERSION,
    "`first.users`": first_users.VERSION,
    "`journal`": raft_log_format.VERSION,
    "`snapshot`": snapshot.VERSION,
    "`cluster.json`": PLAN_VERSION,
}


def test_each_file_is_there_with_the_version_that_is_written() -> None:
    rows = [line.strip("| ").split(" | ") for line in TABLE.splitlines() if line.startswith("| ")]
    written = {file: re.findall(r"\d+", version) for _, file, version, _ in rows[1:]}
    files = {file: written[file][-1] for file in written if file.startswith("`")}
    assert files == {file: str(version) for file, version in WRITTEN.items()}
