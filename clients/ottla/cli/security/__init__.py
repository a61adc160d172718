"""The commands for users, rights, quotas and certificates."""
