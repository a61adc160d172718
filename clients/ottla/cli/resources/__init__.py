"""The commands for topics, groups, transactions, schemas and settings."""
