"""Reads the audit log, for `ottla audit` and the console.

    sentences.py   the sentence for an entry: who did what
    details.py     the end of that sentence: the values that were changed
    entries.py     parses a line, and searches it for words
    undo.py        collects the offsets that undo a reset
    log.py         reads audit topics in the order of time

broker/api/audit/entry.py describes the fields of an entry.
"""
