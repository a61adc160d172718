"""The commands for users, ACLs, quotas and certificates."""
