"""Runs a coordinator, a state machine without I/O, over the partitions of a replicated topic."""
