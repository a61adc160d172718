"""The checks of `ottla doctor`, with one module for each subject. They do no I/O.

facts.py defines what was read from the cluster. The other modules turn these facts into *findings*:
problems with the steps that fix them.
"""
