"""What only a leader does: it sends batches to its followers, handles DeleteRecords, and appends
the batches that are mirrored from another cluster."""
