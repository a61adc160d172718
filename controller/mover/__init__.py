"""Turns goals, such as draining a broker, into moves. Start at rounds.py."""
