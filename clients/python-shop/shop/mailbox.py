"""Stands in for a mail server: logs each mail, and keeps the latest ones."""

import logging
from collections import deque

logger = logging.getLogger("shop")

delivered: deque[tuple[str, str]] = deque(maxlen=1000)


def deliver(recipient: str, text: str) -> None:
    logger.info("to %r: %r", recipient, text)
    delivered.append((recipient, text))


def mails_to(recipient: str) -> list[str]:
    """Return the texts of the mails to `recipient`, in the order of delivery."""
    return [text for name, text in delivered.copy() if name == recipient]
