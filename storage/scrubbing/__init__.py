"""Reads all logs from the disk at intervals, to find damage while an intact copy exists."""
