"""The cluster's metadata: its state, its records, their encoding and their levels."""
