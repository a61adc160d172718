"""Copies the topic definitions, settings, ACLs and group offsets of a mirrored cluster."""
