"""Reassignments: which brokers should have which partitions, and how many bytes that moves.
Pure."""
