"""Checkpoints of logs: recovery points, leader epochs, high watermarks and producer snapshots."""
