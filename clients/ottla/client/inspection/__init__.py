"""Combines several requests into reports, such as the lag of a group."""
