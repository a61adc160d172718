"""Computes the usable space of a log directory, allowing for replicas that are being copied in.

A directory's *headroom* is the space that producers can still fill. Replicas that are still being
copied to the directory will need some of the free space, so their remaining bytes are reported with
it.
"""

from __future__ import annotations

from storage.directories.headroom import Headroom
lazy from controller.metadata.state import ClusterState
lazy from ottla.core.identifiers import Uuid
lazy from storage.directories.directory import LogDirectory
lazy from storage.manager.manager import LogManager


def headroom_of(
    logs: LogManager, directory: LogDirectory, state: ClusterState, broker_id: int
) -> Headroom:
    """Return the headroom of a log directory. This does not wait for the disk."""
    space = directory.free_space
    incoming = remaining_copy_bytes(logs, directory, state, broker_id)
    appendable_bytes = space.free - space.reserve
    if not space.full:  # `left` also subtracts the appends since the last measurement
        appendable_bytes = min(appendable_bytes, space.left)
    return Headroom(
        directory.path,
        space.capacity,
        appendable_bytes=appendable_bytes,
        reserve_bytes=space.reserve,
        incoming_bytes=sum(incoming.values()),
        incoming_bytes_total=directory.incoming.incoming_bytes_total,
    )


def remaining_copy_bytes(
    logs: LogManager, directory: LogDirectory, state: ClusterState, broker_id: int
) -> dict[tuple[Uuid, int], int]:
    """Return how many bytes each unfinished copy in `directory` has yet to receive. Finished copies
    are removed from `directory.incoming`.

    A copy is a replica outside the ISR, or a log that moves here from another log directory. The
    leader reports the size of its log when the replica subscribes.
    """
    incoming, remaining = directory.incoming, {}
    for move in logs.moving.pending.all():
        source, copy = logs.get_log(*move.key), logs.moving.copies.get(move.key)
        if move.target is directory and source is not None and source.directory is not directory:
            incoming.expect(move.key, size_bytes=source.size_bytes, stored_bytes=0)
            remaining[move.key] = max(
                0, source.size_bytes - (0 if copy is None else copy.size_bytes)
            )
    for key in incoming.sizes.keys() - remaining.keys():
        log, partition = logs.get_log(*key), state.partition(*key)
        if (
            log is not None
            and log.directory is directory
            and partition is not None
            and broker_id in partition.replicas
            and broker_id not in (*partition.isr, *partition.cancelled_move_replicas)
        ):
            remaining[key] = max(0, incoming.sizes[key] - log.size_bytes)
        else:
            del incoming.sizes[key]
    return remaining
