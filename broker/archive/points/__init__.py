"""Restore points: the settings that they contain, how one is chosen, and when they expire."""
