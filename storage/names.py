"""Names of folders and files, the same as in Apache Kafka.

TOPIC-PARTITION/                     a log
TOPIC-PARTITION.HEX-delete/          a deleted log, until its files are unlinked
TOPIC-PARTITION.ID-kept/             a log of a deleted topic that can be undeleted (not in Kafka)
TOPIC-PARTITION.HEX-stray/           a log that has moved away, or was in the way of another. It
                                     does not expire if it contains the empty file `keep`
TOPIC-PARTITION.HEX-damaged/         a damaged log that was copied from its leader again, or was
                                     given up: it then contains the empty file `loss-accepted`
TOPIC-PARTITION.HEX-diverged/        a log with committed records that its leader lacked
    00000000000000000042.log         record batches from offset 42 on
    00000000000000000042.index       offset index
    00000000000000000042.timeindex   time index
    00000000000000000042.txnindex    aborted transactions; missing if there are none
    00000000000000000042.offsets     offsets beside gaps of compaction (segments/saved_offsets.py)
    00000000000000000042.checksums   block checksums, from `metadata.version` 30 on
    partition.metadata               the topic id
    manifest                         which segments exist, and what was deleted (not in Kafka)
    moving                           the progress of a copy that is to replace a log
    *.torn, *.cut, *.given-up        bytes that left the log (segments/cut_files.py)
    *.replaced                       a segment's file that was not the right one
    *.deleted                        a removed file, until it is unlinked
    *.cleaned                        a file that compaction or a repair is writing
    *.tmp                            any other file that is being written

Below `metadata.version` 29, the files of manifest/marker_files.py are used instead of `manifest`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from ottla.core.identifiers import Uuid

LOG_SUFFIX = ".log"
INDEX_SUFFIX = ".index"
TIME_INDEX_SUFFIX = ".timeindex"
TRANSACTION_INDEX_SUFFIX = ".txnindex"
INDEX_SUFFIXES = (INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX)
TRANSACTION_CHECKSUM_SUFFIX = ".txnsum"
OFFSETS_SUFFIX = ".offsets"
CHECKSUMS_SUFFIX = ".checksums"
VERIFICATION_SUFFIXES = (TRANSACTION_CHECKSUM_SUFFIX, OFFSETS_SUFFIX, CHECKSUMS_SUFFIX)
DERIVED_SUFFIXES = (*INDEX_SUFFIXES, *VERIFICATION_SUFFIXES)
"""The files that accompany a segment's .log file."""
SEGMENT_SUFFIXES = (LOG_SUFFIX, *DERIVED_SUFFIXES)
DAMAGE_SUFFIX = ".damage"
REPLAY_SUFFIX = ".replay"
DAMAGE_SUFFIXES = (DAMAGE_SUFFIX, REPLAY_SUFFIX)
GAP_SUFFIX = ".gap"
TORN_SUFFIX = ".torn"
CUT_SUFFIX = ".cut"
GIVEN_UP_SUFFIX = ".given-up"
REPLACED_SUFFIX = ".replaced"
DELETED_SUFFIX = ".deleted"
DELETED_START_SUFFIX = ".start" + DELETED_SUFFIX
CLEANED_SUFFIX = ".cleaned"
SWAP_SUFFIX = ".swap"
TEMPORARY_SUFFIX = ".tmp"
UNCLEAN_MARKER = "unclean"
MOVING_MARKER = "moving"
LOSS_ACCEPTED_MARKER = "loss-accepted"
KEEP_MARKER = "keep"
MANIFEST_FILE = "manifest"
PARTITION_METADATA = "partition.metadata"
META_PROPERTIES = "meta.properties"
STOP_MARK_FILE = "stop.mark"
LOCK_FILE = ".lock"
CHECKPOINTS_FOLDER = "checkpoints.lmdb"
BALLAST_FOLDER = "ballast"
USED_LOGS_FILE = "used-logs"
JOURNAL_FILE = "appends.journal"
DAMAGED_JOURNAL_FILE = "appends.journal.damaged"
PENDING_MOVES_FILE = "pending-moves"
KEPT_FOLDER_SUFFIX = "-kept"
DELETE_FOLDER_SUFFIX = "-delete"
STRAY_FOLDER_SUFFIX = "-stray"
DAMAGED_FOLDER_SUFFIX = "-damaged"
DIVERGED_FOLDER_SUFFIX = "-diverged"

_FILE_NAME_LENGTH_MAX = 255
_LOG_FILE_PATTERN = re.compile(r"(\d{20})\.log")
_UNWRITTEN_AUDIT_PATTERN = re.compile(r"unwritten-audit\.([1-9][0-9]{0,17})")
_FOLDER_PATTERN = re.compile(r"([a-zA-Z0-9._-]+)-(0|[1-9]\d{0,9})")
_SET_ASIDE_FOLDER_PATTERN = re.compile(
    rf"{_FOLDER_PATTERN.pattern}\.[0-9a-f]{{32}}({STRAY_FOLDER_SUFFIX}|{DAMAGED_FOLDER_SUFFIX}|{DIVERGED_FOLDER_SUFFIX})"
)
_RETIRED_FOLDER_PATTERN = re.compile(rf"{_FOLDER_PATTERN.pattern}\.[0-9a-f]{{32}}-[a-z]+")
_KEPT_FOLDER_PATTERN = re.compile(
    rf"{_FOLDER_PATTERN.pattern}\.([0-9a-f]{{32}}){KEPT_FOLDER_SUFFIX}"
)


def segment_name(base_offset: int) -> str:
    """Return the 20 digits with which the names of a segment's files begin."""
    return f"{base_offset:020d}"


def base_offset_of(file_name: str) -> int | None:
    """Return the base offset in the name of a .log file, or None for any other name."""
    match = _LOG_FILE_PATTERN.fullmatch(file_name)
    return int(match[1]) if match else None


def unwritten_audit_name(count: int) -> str:
    """Return the name of the empty file that counts a broker's unwritten audit entries."""
    return f"unwritten-audit.{count}"


def parse_unwritten_audit_name(name: str) -> int | None:
    """Return the count in a result of `unwritten_audit_name`, or None for any other name."""
    match = _UNWRITTEN_AUDIT_PATTERN.fullmatch(name)
    return int(match[1]) if match else None


def path_without_cleaned_suffix(path: str) -> str:
    """Return the path that a segment's file has once its suffix `.cleaned` is removed."""
    return path.removesuffix(CLEANED_SUFFIX)


def offsets_in_file_names(file_names: Iterable[str], suffix: str) -> list[int]:
    """Return the offsets in the names with this suffix, ascending."""
    stems = (name.removesuffix(suffix) for name in file_names if name.endswith(suffix))
    return sorted(int(stem) for stem in stems if stem.isdecimal())


def folder_name(topic: str, partition: int) -> str:
    return f"{topic}-{partition}"


def parse_log_folder_name(name: str) -> tuple[str, int] | None:
    """Return (topic, partition) of a log's folder, or None for any other or retired folder."""
    if name.endswith(
        (DELETE_FOLDER_SUFFIX, STRAY_FOLDER_SUFFIX, DAMAGED_FOLDER_SUFFIX, DIVERGED_FOLDER_SUFFIX)
    ):
        return None
    match = _FOLDER_PATTERN.fullmatch(name)
    return (match[1], int(match[2])) if match else None


def parse_kept_folder_name(name: str) -> tuple[str, int, Uuid] | None:
    """Return (topic, partition, topic id) of a kept folder, or None for any other name."""
    match = _KEPT_FOLDER_PATTERN.fullmatch(name)
    return (match[1], int(match[2]), bytes.fromhex(match[3])) if match else None


def partition_of_set_aside(name: str) -> int | None:
    """Return the partition of a stray, damaged or diverged folder, or None for any other name."""
    match = _SET_ASIDE_FOLDER_PATTERN.fullmatch(name)
    return int(match[2]) if match else None


def partition_of_retired(name: str) -> int | None:
    """Return the partition in a name that `retired_folder_name` made, or None for any
    other name.
    """
    match = _RETIRED_FOLDER_PATTERN.fullmatch(name)
    return int(match[2]) if match else None


def parse_set_aside_folder_name(name: str) -> tuple[str, int] | None:
    """Return (topic, partition) of a stray, damaged or diverged folder, or None for any other name.

    A long topic name may be shortened.
    """
    match = _SET_ASIDE_FOLDER_PATTERN.fullmatch(name)
    return (match[1], int(match[2])) if match else None


def retired_folder_name(topic: str, partition: int, unique: Uuid, ending: str) -> str:
    """Return the new name of a folder that goes out of use.

    The topic's name is shortened so that the whole name fits into 255 characters.
    """
    tail = f"-{partition}.{unique.hex()}{ending}"
    return topic[: _FILE_NAME_LENGTH_MAX - len(tail)] + tail
