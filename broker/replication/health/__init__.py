"""Detects slow disks, broken connections, and replicas that have failed or may lack records."""
