"""Decides the commands that change the metadata. Start at commands.py."""
