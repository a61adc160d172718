"""What the nodes of earlier releases report about themselves."""

from controller.decisions.upgrades import NodeRelease
from controller.metadata.rules import LEVEL_MIN

PREVIOUS_RELEASE = NodeRelease("0.9.0", LEVEL_MIN, 32)
LEVEL_31_RELEASE = NodeRelease("0.7.0", LEVEL_MIN, 31)
"""Creates a cluster at level 31, which the previous release runs until somebody finalizes."""
