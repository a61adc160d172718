"""What the nodes of the previous release report about themselves."""

from controller.decisions.upgrades import NodeRelease
from controller.metadata.rules import LEVEL_MIN

PREVIOUS_RELEASE = NodeRelease("0.8.0", LEVEL_MIN, 31)
