"""The commands for disaster recovery: `backup`, `restore` and `mirror`."""
