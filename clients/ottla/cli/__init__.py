"""The command line `ottla`.

The modules of this package have few imports at the top. A command imports what it needs when it
runs, so that help and shell completion stay quick.
"""
