"""Translates the command lines of kcat, rpk, Docker and Kafka's scripts into Ottla's.

Users often type these out of habit, hence the package's name. `table` defines what the other tools'
commands and options mean, and `translation` applies the table to a command line. `response` decides
whether the translated command runs or is only printed. `equivalence` lists the translations that
are tested against the real tools.
"""
