"""The archive of backups and tiered records: its stores, its format and its readers."""
