"""The runner of a link copies topics, settings, rights and the offsets of groups."""
