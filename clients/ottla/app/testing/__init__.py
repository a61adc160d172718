"""Tests listeners on real brokers: ``with app.on(cluster) as run``."""

from ottla.app.testing.activity import OutageWarning
from ottla.app.testing.async_run import AsyncRun
from ottla.app.testing.run import DeadLetter, DifferenceWarning, Run

__all__ = ["AsyncRun", "DeadLetter", "DifferenceWarning", "OutageWarning", "Run"]
