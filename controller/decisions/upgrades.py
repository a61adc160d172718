"""Checks which nodes support a *level*, which is a value of `metadata.version`.

The *finalized* level is the one that the cluster uses (metadata/rules.py). Voters are the
controllers of the Raft quorum.

A node reports its version and the range of levels that it supports when it registers, when it opens
its session, and in the handshake between voters. The first release reports nothing, which means
level 25. All checks here happen before a command is proposed, and never while a committed command
is applied. Their results depend on the node, whereas controllers of two releases must compute the
same result for a committed command.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from controller.decisions.decision import format_ids
from controller.generated import control_pb2 as pb
from controller.metadata.rules import LEVEL_MIN, METADATA_VERSION_FEATURE
from ottla import __version__
from ottla.core.levels import Level


@dataclass(frozen=True, slots=True)
class NodeRelease:
    """The release of a node, and the range of levels that it supports, inclusive."""

    version: str
    level_min: int
    level_max: int

    @classmethod
    def of(cls, message: pb.Software) -> NodeRelease:
        """Return the release that a node reported. A node without a range of levels runs the first
        release.
        """
        if not message.level_max:
            return FIRST_RELEASE
        return cls(message.version, message.level_min, message.level_max)

    def message(self) -> pb.Software:
        return pb.Software(version=self.version, level_min=self.level_min, level_max=self.level_max)

    def level_support_fault(self, level: int) -> str | None:
        """Return why this release cannot run at the finalized `level`, and what to do. Returns None
        if it can.
        """
        if level > self.level_max:
            return (
                f"this node runs Ottla {self.version}, which supports {METADATA_VERSION_FEATURE} "
                f"up to {self.level_max}, but the cluster has finalized {level}: start this node "
                "with the release that the other nodes run"
            )
        if level < self.level_min:
            return (
                f"this node runs Ottla {self.version}, which needs {METADATA_VERSION_FEATURE} "
                f"{self.level_min}, but the cluster has {level}: start this node with the release "
                "that the other nodes run, and finalize its level with 'ottla upgrade finalize'"
            )
        return None


FIRST_RELEASE: Final = NodeRelease("0.1.0", LEVEL_MIN, Level.FIRST)
THIS_RELEASE: Final = NodeRelease(__version__, LEVEL_MIN, Level.LATEST)


def finalize_fault(
    level: int,
    voters: Mapping[int, int | None],
    brokers: Iterable[int],
    sessions: Mapping[int, NodeRelease],
) -> str | None:
    """Return which nodes prevent the cluster from finalizing `level`, and what to do.

    Returns None if no node prevents it. `voters` contains the highest level that each voter
    supports, or None for a voter that has not called this controller. `brokers` contains all
    registered brokers. The running brokers have an entry in `sessions`.
    """
    outdated = {
        node: level_max
        for node, level_max in voters.items()
        if level_max is not None and level_max < level
    }
    outdated |= {
        node: software.level_max
        for node, software in sessions.items()
        if software.level_max < level
    }
    absent = {node for node, level_max in voters.items() if level_max is None}
    absent |= {node for node in brokers if node not in sessions}
    faults = []
    if outdated:
        faults.append(
            f"nodes {format_ids(sorted(outdated))} run a release that supports levels up to "
            f"{min(outdated.values())}: upgrade them"
        )
    if absent - outdated.keys():
        faults.append(
            f"nodes {format_ids(sorted(absent - outdated.keys()))} are stopped or out of reach: "
            "start them with this release, or remove those that are gone for good with 'ottla "
            "broker unregister' and 'ottla quorum remove-voter'"
        )
    return (
        f"{METADATA_VERSION_FEATURE} cannot be {level} yet; {'; '.join(faults)}" if faults else None
    )
