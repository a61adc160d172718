"""Translates the command lines of kcat, rpk, Docker and Kafka's scripts into Ottla's.

`table` defines what their words and options mean, and `translation` applies it to a line.
`response` decides whether the result runs or is only shown. `equivalence` lists the translations
that are tested against the real tools.
"""
