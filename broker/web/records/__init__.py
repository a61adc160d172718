"""Reading, searching, showing and writing records for users of HTTP."""
