"""The metadata that a classic consumer sends when it joins a group."""

from __future__ import annotations

from ottla.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription


def subscription(*topics: str, owned: bytes = b"") -> bytes:
    message = ConsumerProtocolSubscription(topics=list(topics), user_data=owned)
    return b"\0\1" + message.encode(1)
