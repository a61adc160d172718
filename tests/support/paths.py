"""Folders of the checkout, so that a test does not depend on where its own file is."""

from pathlib import Path

ROOT = Path(__file__).parents[2]
