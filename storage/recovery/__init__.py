"""Recovers a log at a start: reads its folder, judges the files, and applies the verdicts."""
