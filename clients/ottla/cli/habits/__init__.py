"""Command lines that people know from kcat, rpk, Docker and Kafka's scripts.

`table` says what their words and options mean, `translation` applies it to a line, and `response`
decides whether the result runs or is only shown. `equivalence` lists the translations that are
tested against the real tools.
"""
