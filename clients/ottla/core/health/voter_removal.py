"""Checks that the quorum keeps a majority if a voter is removed. Pure.

The active controller and the dry run of `ottla quorum remove-voter` share this rule.
"""

from __future__ import annotations

from collections.abc import Collection


def voter_removal_refusal(
    node_id: int, voters: Collection[int], silent: Collection[int]
) -> str | None:
    """Return why the voter `node_id` must stay, or None if a majority of the others responds.

    `silent` contains the voters that do not respond to the leader.
    """
    remaining = sorted(voter for voter in voters if voter != node_id)
    silent_remaining = [voter for voter in remaining if voter in silent]
    if not silent_remaining or 2 * len(silent_remaining) < len(remaining):
        return None
    if len(silent_remaining) == 1:
        subject, advice = (
            f"voter {silent_remaining[0]} does",
            "Start it first. If you meant to remove it",
        )
    else:
        subject = f"voters {', '.join(map(str, silent_remaining))} do"
        advice = "Start them first. If you meant to remove them"
    commands = " and ".join(f"'ottla quorum remove-voter {voter}'" for voter in silent_remaining)
    return (
        f"voter {node_id} cannot be removed: {subject} not respond, so the remaining voters "
        f"{', '.join(map(str, remaining))} would have no majority. {advice}, run {commands}"
    )
