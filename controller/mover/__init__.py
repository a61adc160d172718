"""Turns goals, such as draining a broker, into reassignments (*moves*). Start at rounds.py."""
