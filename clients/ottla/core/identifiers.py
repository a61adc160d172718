"""Identifiers in the protocol and in folders: UUIDs and topic names.

A UUID (topic id, directory id, cluster id, incarnation) is stored as its 16 raw bytes, `Uuid`.
Kafka shows it as 22 characters of URL-safe base64 without padding.
"""

from __future__ import annotations

import base64
import random
import re
from typing import TypeAlias
lazy import hashlib

Uuid: TypeAlias = bytes
NIL_UUID: Uuid = bytes(16)

TOPIC_NAME_LENGTH_MAX = 249  # so that "name-partition" with its suffixes fits a 255-byte file name
RETRY_GROUP_PREFIX = "ottla-dlt."
"""The offsets of groups with this prefix mark finished dead letters, and never expire."""
AUDIT_TOPIC = "__ottla_audit"
"""The default of `audit.log.topic`. Only brokers write it, and only administrators read it."""
START_CLIENT_ID = "ottla-up"
"""The client id with which the start of a local cluster restores the preferred leaders."""
_UUID_TEXT = re.compile(r"[a-zA-Z0-9_+/-]{22}")  # also the standard alphabet of base64
_TOPIC_NAME = re.compile(r"[a-zA-Z0-9._-]+")


def uuid_text(value: Uuid) -> str:
    """Return a UUID as Kafka prints it: 22 characters of URL-safe base64."""
    return base64.urlsafe_b64encode(value)[:22].decode("ascii")


def uuid_from_text(text: str) -> Uuid:
    """Parse the result of `uuid_text`. Raises ValueError if the text is not a UUID."""
    if not _UUID_TEXT.fullmatch(text):
        raise ValueError(f"not a base64 UUID of 22 characters: {text!r}")
    return base64.b64decode(text.replace("-", "+").replace("_", "/"), padded=False)


def random_uuid(source: random.Random) -> Uuid:
    """Return a random UUID.

    Like Kafka's, its text does not start with '-', so that it can be a CLI argument.
    """
    while True:
        value = source.randbytes(16)
        if value != NIL_UUID and not uuid_text(value).startswith("-"):
            return value


def collides_with_audit_topic(name: str) -> bool:
    """Return whether a topic of this name would keep brokers from creating `__ottla_audit`.

    As in Kafka, two topics cannot differ only in '.' and '_'.
    """
    return name.replace(".", "_") == AUDIT_TOPIC


def topic_name_fault(name: str) -> str | None:
    """Return why `name` is not a legal topic name, or None if it is (Kafka's Topic.validate)."""
    if not name:
        return "the name is empty"
    if name in (".", ".."):
        return f"'{name}' cannot be a topic name"
    if len(name) > TOPIC_NAME_LENGTH_MAX:
        return f"the name has {len(name)} characters; at most {TOPIC_NAME_LENGTH_MAX} are allowed"
    if not _TOPIC_NAME.fullmatch(name):
        return "only ASCII letters, digits, '.', '_' and '-' are allowed"
    return None


def escaped_topic_name(wanted: str) -> str:
    """Return `wanted` if it is a legal topic name, and else `hashed_topic_name(wanted)`."""
    return hashed_topic_name(wanted) if topic_name_fault(wanted) else wanted


def hashed_topic_name(wanted: str) -> str:
    """Return a legal topic name that resembles `wanted`, and ends with its hash."""
    digest = hashlib.sha256(wanted.encode()).hexdigest()[:12]
    return f"{re.sub(r'[^A-Za-z0-9._-]', '-', wanted)[:230]}-{digest}"


def topic_name_collision_key(name: str) -> str:
    """Return a key that no two topics may share, because '.' equals '_' in metric names."""
    return name.replace(".", "_")
