"""Copies the batches of leaders into the archive."""
