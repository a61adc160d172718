"""Repairs damaged ranges of logs from other replicas and from the archive."""
