"""What only a leader does: it serves its followers' streams, and deletes or mirrors records."""
