"""Stores the logs of partitions on disk and in the archive. See storage/README.md."""
