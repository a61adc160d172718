"""The key of the *restore mark*, a record that says that a partition was restored from a backup.

A restore appends the mark to each partition of __consumer_offsets that has records. The group
coordinator that loads the mark removes the group members of the old cluster and restarts the
retention of the committed offsets. It then writes a tombstone for the mark, so that this happens
once. Kafka's tools skip the record, as they skip every key of an unknown version.

The transaction coordinator uses the same key for a mark in its own topic.
"""

from typing import Final

RESTORE_MARK_KEY: Final = (30_000).to_bytes(2, "big")
