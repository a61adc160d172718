"""The leader of each mirrored partition copies its records from the source."""
