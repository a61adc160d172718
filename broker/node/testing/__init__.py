"""The commands that `ottla.testing.Cluster` sends to a node. README.md describes them.

Only a node with the flag `--test-control` uses this package.
"""
