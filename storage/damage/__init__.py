"""Finds the damaged ranges of an open log, and rebuilds the state that depends on them."""
