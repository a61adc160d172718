"""Refills a leader's log with the records that only the archive has."""
