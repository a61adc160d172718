"""Restores a cluster or a topic. Start at restoring.py."""
