"""Derives the rights that an app needs from its declarations, without contacting the cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from ottla.app import rights
from ottla.app.application import App
from ottla.app.codecs.choice import _split_annotation
from ottla.app.codecs.deferred import requests_for
from ottla.app.codecs.models import is_protobuf
from ottla.app.listener import Listener, is_topic_name
from ottla.app.queues.jobs import retry_topic
from ottla.app.queues.preparation import broker_letter_topic, retry_group
from ottla.app.relay.publisher import relay_rights
from ottla.app.relay.tables import lease_stem
from ottla.app.rights import Right
from ottla.core.errors import ConfigError


def grant_script(app: App, principal: str, sends_to: Sequence[str]) -> list[str]:
    """Return the lines of a shell script that grants the rights of an app.

    `sends_to` has the topics of the app's own sends and outbox events, which no declaration names.
    Raises ConfigError if one of them is no topic name.
    """
    listeners, outboxes = app.listeners, app._outbox_names
    sections = [(f"listener {listener.name!r}", _of_listener(listener)) for listener in listeners]
    sections += [(f"outbox {outbox!r}", relay_rights(lease_stem(outbox))) for outbox in outboxes]
    sections.append(("sends", _of_sends(app.name, sends_to, has_outbox=bool(outboxes))))
    lines: list[str] = []
    for title, needed in sections:
        commands = dict.fromkeys(right.command(principal) for right in needed)
        if new_commands := [command for command in commands if command not in lines]:
            lines += [f"# {title}", *new_commands]
    lines += [
        f"# Not included: the topics that match {pattern.pattern!r}, their subjects and their dead "
        "letter topics. Grant them as for a named topic, or with --prefix."
        for listener in listeners
        for pattern in listener.patterns
    ]
    if not sends_to:
        lines.append("# Not included: the topics of send calls. Name each with --sends-to TOPIC.")
    return lines


def _of_listener(listener: Listener) -> list[Right]:
    needed = [rights.to_join(listener.group)]
    for topic in listener.topics:
        needed += [rights.to_read(topic), rights.to_copy_settings(topic)]
        for handler in listener.handlers:
            needed += _of_subjects(handler.parameter()[0], topic, is_written=False)
    letter_topics = [listener.dead_letter_topic(topic) for topic in listener.topics]
    for topic in [listener.dead_letters] if listener.dead_letters else letter_topics:
        needed += [rights.to_write(topic), rights.to_copy_settings(topic)]
    for handler in listener.handlers:
        if handler.to is not None:
            needed.append(rights.to_write(handler.to))
            needed += _of_subjects(handler.answer(), handler.to, is_written=True)
    if not listener.queue:
        return [*needed, rights.to_transact(listener.group)]
    for topic in listener.topics:
        copies = retry_topic(topic, listener.group)
        needed += [rights.to_read(copies), rights.to_write(copies)]
    return [
        *needed,
        rights.to_join(retry_group(listener.group)),
        rights.to_configure(listener.group),
        rights.to_configure(retry_group(listener.group)),
        rights.on_topic("create", broker_letter_topic(listener.group)),
    ]


def _of_subjects(annotation: Any, topic: str, *, is_written: bool) -> Iterator[Right]:
    kind, _, format = _split_annotation(annotation)
    if format is None:
        return
    operations = "read,write" if is_written and format.register else "read"
    yield rights.on_subject(operations, format.subject or f"{topic}-value")
    if is_protobuf(kind):  # each file that the message imports has a subject of its own
        for request in requests_for(kind(), topic, format):
            yield rights.on_subject(operations, request["subject"])


def _of_sends(name: str, topics: Sequence[str], *, has_outbox: bool) -> list[Right]:
    needed = [rights.to_transact(name)] if topics else []
    for topic in topics:
        if not is_topic_name(topic):
            raise ConfigError(f"{topic!r} is not a topic name: use up to 249 of a-z A-Z 0-9 . _ -")
        needed += [rights.to_write(topic), rights.on_subject("read,write", f"{topic}-value")]
        if has_outbox:  # the relay commits its receipts as offsets of the topic
            needed.append(rights.to_read(topic))
    return needed
