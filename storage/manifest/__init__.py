"""The log manifest, which lists a log's segments and what was deleted on purpose."""
