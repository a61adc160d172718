"""Finds the offsets that a reset sets or an export writes: those of a group, or of a file."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final
lazy from difflib import get_close_matches

import typer

from ottla.cli.terminal.output import note, visible
from ottla.client.inspection.group_lag import Logs, existing
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.text.positions import parse_partitions
lazy from ottla.cli.resources import offset_files
lazy from ottla.client.admin import Admin
lazy from ottla.client.administration.hidden import has_hidden_offsets
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.client.model import GroupDescription

_PARTITIONS_MAX: Final = 1_000_000
_NAMES_SHOWN_MAX: Final = 5


@dataclass(frozen=True, slots=True)
class GivenOffsets:
    """An offset for each of some partitions. None means that the group is to have no offset."""

    source: str
    """What messages call the source, such as a file's name."""
    offsets: Mapping[TopicPartition, int | None]
    lines: Mapping[TopicPartition, int] = field(default_factory=dict)

    def place(self, key: TopicPartition) -> str:
        """Return the source of a partition's offset, with the line if the source is a file."""
        return f"{self.source}, line {self.lines[key]}" if key in self.lines else self.source


# ---- groups


def describe_if_exists(admin: Admin, group_id: str) -> GroupDescription | None:
    """Describe a group. Returns None if it does not exist yet."""
    try:
        group = admin.describe_group(group_id)
    except ProtocolError as error:
        if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            return None
        raise
    return group


def offsets_of(
    admin: Admin, group_id: str, *, is_share: bool
) -> Mapping[TopicPartition, int | None]:
    """Return the committed offsets, or the start offsets of a share group.

    A start offset is None before the first fetch.
    """
    if is_share:
        return {p: offset.start_offset for p, offset in admin.share_offsets(group_id).items()}
    return admin.committed_offsets(group_id)


def read_group(admin: Admin, group_id: str, topics: list[str]) -> GivenOffsets:
    """Return a group's offsets in the partitions that `topics` selects, or else in all.

    Raises OttlaError if there are none, or if rights hide some of them.
    """
    group = describe_if_exists(admin, group_id)
    if group is None or group.state == "Dead":
        raise OttlaError(unknown_group_text(admin, group_id))
    is_share, source = group.type == "share", visible(f"group '{group_id}'")
    if not topics:
        refuse_undescribable_topics(admin, group_id, is_share=is_share)
    offsets = offsets_of(admin, group_id, is_share=is_share)
    chosen = _select([key for key in offsets if offsets[key] is not None], topics, source)
    kept = existing(admin, chosen)
    if deleted := {*chosen}.difference(kept):
        note(f"warning: the offsets of deleted topics are left out: {partitions_text(deleted)}.")
    if not kept:
        raise OttlaError(f"{source} has no offsets")
    if not group.is_idle:
        note(f"warning: {source} has members, so its offsets may still move.")
    return GivenOffsets(source, {key: offsets[key] for key in kept})


def refuse_undescribable_topics(admin: Admin, group_id: str, *, is_share: bool) -> None:
    """Raise ProtocolError if the group has offsets in topics that the user may not describe.

    Otherwise a command for all of the group's topics would silently cover only some.
    """
    if has_hidden_offsets(admin.cluster, group_id, is_share=is_share):
        raise ProtocolError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            f"group {group_id} has offsets in topics that you may not describe, so nothing is "
            "done; ask for the right to read them, or name your topics with --topic",
        )


def unknown_group_text(admin: Admin, group_id: str) -> str:
    similar = []
    with contextlib.suppress(OttlaError):
        names = {group.group_id.lower(): group.group_id for group in admin.list_groups()}
        similar = [f"'{names[match]}'" for match in get_close_matches(group_id.lower(), names)]
    question = f" Did you mean {' or '.join(similar)}?" if similar else ""
    return visible(f"group '{group_id}' does not exist.{question}")


# ---- files


def read_file(path: str, group_id: str, topics: list[str]) -> GivenOffsets:
    """Return a file's offsets for a group, in the partitions that `topics` selects, or else in all.

    Raises OttlaError if the file is invalid, or has only offsets of other groups.
    """
    name, all_rows = offset_files.file_name(path), offset_files.read_rows(path)
    rows = [row for row in all_rows if row.group_id in (None, group_id)]
    if others := {f"'{row.group_id}'" for row in all_rows if row.group_id not in (None, group_id)}:
        if not rows:
            raise OttlaError(
                visible(
                    f"{name} has offsets of {_first_names(sorted(others))}, but none of group "
                    f"'{group_id}'; to use those of another group, name it with --from-group"
                )
            )
        note(visible(f"The lines of other groups are left out: {_first_names(sorted(others))}."))
    offsets: dict[TopicPartition, int | None] = {}
    lines: dict[TopicPartition, int] = {}
    for row in rows:
        if row.key in offsets:
            text = f"{name}, line {row.line}: {partitions_text([row.key])} is also in line"
            if row.offset != offsets[row.key]:
                raise OttlaError(f"{text} {lines[row.key]}, with another offset; remove one line")
            note(f"warning: {text} {lines[row.key]}, with the same offset.")
        offsets[row.key], lines[row.key] = row.offset, row.line
    return GivenOffsets(name, {key: offsets[key] for key in _select(offsets, topics, name)}, lines)


# ---- checks


def refuse_unknown_partitions(admin: Admin, given: GivenOffsets) -> None:
    if unknown := sorted({*given.offsets}.difference(existing(admin, given.offsets))):
        raise OttlaError(
            f"{given.place(unknown[0])}: these partitions do not exist, or you may not describe "
            f"them: {partitions_text(unknown)}; nothing is reset"
        )


def refuse_offsets_beyond_logs(given: GivenOffsets, logs: Logs) -> None:
    """Raise OttlaError for an offset that its log has not reached.

    Such an offset belongs to another log. At the end of this log, the group would skip records that
    it has never read.
    """
    for key, offset in given.offsets.items():
        if offset is not None and offset > logs.ends[key]:
            raise OttlaError(
                f"{given.place(key)}: offset {offset} is beyond the end of "
                f"{partitions_text([key])}, which is {logs.ends[key]}, so nothing is reset. It may "
                "be from another cluster, or from a deleted topic. Correct it, or choose other "
                "partitions with --topic"
            )


# ---- partitions


def parse_topic_partitions(text: str) -> tuple[str, list[int] | None]:
    """Parse ``TOPIC`` or ``TOPIC:0,1``. The partitions are None if all are meant."""
    name, colon, indexes_text = text.partition(":")
    if not colon:
        return name, None
    with contextlib.suppress(ConfigError):
        if indexes_text.strip():
            return name, parse_partitions(indexes_text, name, _PARTITIONS_MAX)
    raise typer.BadParameter(f"'{text}': expected TOPIC:0,1 or TOPIC:0-9 with partition numbers")


def _select(
    available: Collection[TopicPartition], topics: list[str], source: str
) -> list[TopicPartition]:
    """Return the partitions that `topics` selects, or else all. Raises OttlaError if one lacks."""
    selected: set[TopicPartition] = set() if topics else {*available}
    for text in topics:
        name, indexes = parse_topic_partitions(text)
        if indexes is None:
            indexes = [index for topic, index in available if topic == name]
        keys = {(name, index) for index in indexes}
        if not keys or not keys.issubset(available):
            missing = partitions_text(keys.difference(available)) or f"topic '{name}'"
            raise OttlaError(f"{source} has no offset for {missing}")
        selected |= keys
    return sorted(selected)


def partitions_text(keys: Iterable[TopicPartition]) -> str:
    """Return the first few partitions as ``orders:0, orders:1``, and the number of the others."""
    return visible(_first_names([f"{topic}:{index}" for topic, index in sorted(keys)]))


def _first_names(names: list[str]) -> str:
    rest = len(names) - _NAMES_SHOWN_MAX
    return ", ".join(names[:_NAMES_SHOWN_MAX]) + (f" and {rest} more" if rest > 0 else "")
