"""Removes from the declaration of `ottla apply` whatever a mirror link manages. This module does no
I/O.

A *declaration* is the parsed file that describes the wanted state of a cluster. A mirror link
copies topics, their settings, and possibly schemas and ACLs from a source cluster into this
cluster. `ottla apply` leaves those to the link, so the same file can be applied to both clusters.
"""

from __future__ import annotations

from dataclasses import replace
from fnmatch import fnmatchcase

from ottla.core.configs.topic_configs import is_followed
from ottla.protocol.calls.mirror import PROMOTED, Link, sentence_command
from ottla.tools.apply.model import Declaration, State, Topic


def without_mirrored(wanted: Declaration, state: State, *, prunes: bool) -> Declaration:
    """Return the part of `wanted` that no mirror link manages.

    The result has a warning for each declared change that was left out.
    """
    remaining = replace(wanted, topics=dict(wanted.topics), warnings=[*wanted.warnings])
    for status in state.mirrors:
        # A promoted topic has become a normal topic, which the link does not manage.
        mirrored_names = {topic.name for topic in status.topics if topic.state != PROMOTED}
        if status.topics and not mirrored_names:
            continue
        mirror = f"the mirror '{status.link.name}'"
        for name, topic in [*remaining.topics.items()]:
            if name in mirrored_names and name in state.topics:
                remaining.topics[name], differing = _with_mirrored_values(topic, state.topics[name])
                if differing:
                    remaining.warnings.append(
                        f"topic '{name}' follows {mirror}: change {differing} at the source"
                    )
            elif name not in state.topic_names and _link_selects_topic(status.link, name):
                del remaining.topics[name]
                remaining.warnings.append(
                    f"topic '{name}' is not created, because {mirror} could then not copy it: "
                    f"create it at the source, or use {_exclude_command(status.link, name)}"
                )
        if remaining.schemas and mirrored_names & state.internal_topics:
            remaining.schemas = {}
            remaining.warnings.append(f"the schemas follow {mirror}: change them at the source")
        if prunes and status.link.syncs_rights and "rights" in remaining.sections:
            remaining.sections = remaining.sections - {"rights"}
            remaining.warnings.append(f"no right is pruned while {mirror} copies rights")
    return remaining


def _with_mirrored_values(wanted: Topic, copy: Topic) -> tuple[Topic, str]:
    """Return `wanted` with the mirrored values of `copy`, and the names of those that differ."""
    settings = {key: value for key, value in wanted.settings.items() if not is_followed(key)}
    settings |= {key: value for key, value in copy.settings.items() if is_followed(key)}
    differing = [key for key, value in wanted.settings.items() if settings.get(key) != value]
    if wanted.partitions not in (None, copy.partitions):
        differing.append("its partitions")
    return replace(wanted, partitions=None, settings=settings), ", ".join(differing)


def _exclude_command(link: Link, name: str) -> str:
    """Return the command that excludes a topic from a link.

    `--exclude-topic` replaces the link's existing exclusion patterns, so the command lists those
    too.
    """
    patterns = ",".join((*link.excluded_topics, name))
    return sentence_command("mirror", "update", link.name, "--exclude-topic", patterns)


def _link_selects_topic(link: Link, name: str) -> bool:
    is_included = any(fnmatchcase(name, pattern) for pattern in link.topics or ("*",))
    return is_included and not any(fnmatchcase(name, pattern) for pattern in link.excluded_topics)
