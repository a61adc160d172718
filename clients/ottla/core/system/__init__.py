"""Access to the operating system: processes, private files and logging."""
