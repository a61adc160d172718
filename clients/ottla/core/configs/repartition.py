"""The reason against adding partitions to a compacted topic, for the command line and the web."""

from __future__ import annotations


def repartition_risk(topic: str, cleanup_policy: str | None) -> str | None:
    """Describe how more partitions would harm a topic. Returns None if it is not compacted.

    `cleanup_policy` is None if the user may not read it. The topic may be compacted then.
    """
    if cleanup_policy is not None and "compact" not in cleanup_policy.lower():
        return None
    state = "is compacted" if cleanup_policy else "may be compacted (you may not read its settings)"
    return (
        f"topic '{topic}' {state}. With more partitions most keys get another partition, and no "
        "later record or tombstone removes their old values"
    )
