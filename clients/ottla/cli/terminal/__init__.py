"""The output that commands share: tables, JSON, errors and progress."""
