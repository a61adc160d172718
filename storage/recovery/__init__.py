"""Recovers a log at a start: reads its folder, classifies each file, and repairs the folder."""
