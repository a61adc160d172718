"""How far a log can be trusted after a start (tests/SAFETY.md, rule 49).

Recovery compares a log's files with its manifest. The result tells replication whether the replica
may still be treated as complete.
"""

from __future__ import annotations

from enum import IntEnum


class LogTrust(IntEnum):
    """How far a log can be trusted. A later member is worse. The value is stored in the manifest.

    A replica whose log is not SOUND leaves the ISR and the ELR, if the partition has other
    replicas. `ManifestUpdater.note_log_matches_leader` makes the log SOUND again.
    """

    SOUND = 0
    """The log contains all records that its manifest lists, except for exactly known damaged
    ranges.
    """
    SHORTENED = 1
    """The log may lack acknowledged records at its start or end.

    The remaining records are correct.
    """
    START_UNPROVEN = 2
    """The log may lack acknowledged records, and nothing proves that the records below its first
    segment were deleted.

    The log is copied again, unless the leader has deleted those records.
    """
    UNPROVEN = 3
    """Nothing proves that the files are this log's. The log is copied again from the leader."""
