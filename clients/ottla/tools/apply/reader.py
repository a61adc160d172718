"""Parses the YAML file of `ottla apply` into a `Declaration`, which is the wanted state of a
cluster.

A *right* is an ACL entry, and a `Node` is a YAML value with its line number. Each ConfigError
states the file and the line of the mistake.
"""

from __future__ import annotations

import contextlib
import graphlib
import itertools
import math
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Final

from ottla.client.options import ignore
from ottla.client.settings.cluster_settings import read_secret
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.config_spec import INT_MAX, ConfigSpec
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from ottla.core.errors import ConfigError
from ottla.core.identifiers import topic_name_fault
from ottla.core.security.acl_words import never_matches
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.text.characters import invisible_warning
from ottla.core.text.text_files import read_text_file
from ottla.core.text.units import setting_value
from ottla.schemas.detection import imports_of, kind_of
from ottla.schemas.formats import KINDS
from ottla.schemas.state import full_name
from ottla.tools.apply.model import (
    ENTITY_KEYS,
    SECTIONS,
    STATE_SETTINGS,
    Declaration,
    Reference,
    Subject,
    Topic,
    User,
)
from ottla.tools.apply.rights import parse_right
from ottla.tools.apply.yaml_nodes import Node, parse_yaml

_QUOTA_NAMES: Final = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
)
_COMPATIBILITY_LEVELS: Final = (
    "NONE",
    *(level + end for level in ("BACKWARD", "FORWARD", "FULL") for end in ("", "_TRANSITIVE")),
)
_ACL_KEYS: Final = (
    "resource_type",
    "pattern",
    "name",
    "principal",
    "host",
    "operation",
    "permission",
)
_TOPIC_KEYS: Final = ("partitions", "replication-factor", "settings", "delete")
_USER_KEYS: Final = ("password-env", "password-file", "groups")


def read_declaration(path: Path, *, needs_passwords: bool = True) -> Declaration:
    """Read a file. Without `needs_passwords`, an unreadable password is only a warning."""
    return parse_declaration(read_text_file(path), path, needs_passwords=needs_passwords)


def parse_declaration(text: str, path: Path, *, needs_passwords: bool = True) -> Declaration:
    """Parse a file's text. Paths of passwords and schemas are relative to the folder of `path`."""
    root, has_end_marker = parse_yaml(text, str(path))
    keys = {key: node for key, node in root.mapping().items() if not key.startswith("x-")}
    # This call only rejects unknown keys. Keys that begin with "x-" are ignored.
    replace(root, value=keys).mapping(("cluster-id", *SECTIONS))
    sections: set[str] = {key for key in SECTIONS if key in keys and keys[key].value is not None}
    if not sections:
        raise ConfigError(f"{path} declares nothing; 'ottla export' writes a file to begin with")
    declaration = Declaration(sections=sections, has_yaml_end_marker=has_end_marker)
    if "cluster-id" in keys:
        declaration.cluster_id = keys["cluster-id"].text()
    # A missing section is read as an empty one.
    keys = dict.fromkeys(SECTIONS, replace(root, value=None)) | keys
    declaration.settings = _parse_settings(declaration, keys["settings"], RUN_TIME_BROKER_CONFIGS)
    for name, node in keys["topics"].mapping().items():
        _add_topic(declaration, name, node)
    for name, node in keys["consumer-groups"].mapping().items():
        settings = node.mapping(["settings"]).get("settings")
        declaration.groups[name] = _parse_settings(declaration, settings, GROUP_CONFIGS)
    for name, node in keys["users"].mapping().items():
        _add_user(declaration, name, node, path.parent, needs_passwords)
    for node in keys["rights"].sequence():
        _add_acl_entries(declaration, node)
    for node in keys["quotas"].sequence():
        _add_quota(declaration, node)
    declaration.schemas = _parse_schemas(keys["schemas"].mapping(), path.parent)
    for section in ("consumer-groups", "users", "rights", "quotas"):
        declaration.warnings += dict.fromkeys(_invisible_character_warnings(keys[section]))
    return declaration


def _invisible_character_warnings(node: Node, key: str = "") -> Iterator[str]:
    """Yield a warning for each key or value below `node` that has an invisible character."""
    text = node.value if isinstance(node.value, str) else ""
    if warning := invisible_warning("this entry", key + text):
        yield node.with_file_and_line(warning)
    if isinstance(node.value, dict):
        for name, child in node.value.items():
            yield from _invisible_character_warnings(child, name)
    elif isinstance(node.value, list):
        for child in node.value:
            yield from _invisible_character_warnings(child)


@contextlib.contextmanager
def _errors_located_at(node: Node) -> Iterator[str]:
    """Yield the node's text, and add its line to an error of the block."""
    text = node.text()
    try:
        yield text
    except (ConfigError, ValueError) as error:
        raise node.error(str(error)) from None


def _parse_settings(
    declaration: Declaration, parent: Node | None, specs: Mapping[str, ConfigSpec]
) -> dict[str, str]:
    values = {}
    for name, node in parent.mapping(specs).items() if parent else ():
        if name in STATE_SETTINGS:
            raise node.error(f"{name} is the state of an operation; use 'ottla config set' for it")
        if isinstance(node.value, list):
            node = replace(node, value=",".join(item.text() for item in node.value))
        topic_level_name = name.removeprefix("log.")
        with _errors_located_at(node) as text:
            values[name] = specs[name].canonical(setting_value(topic_level_name, text))
        if fault := specs[name].fault(values[name]):
            raise node.error(fault)
        if topic_level_name.startswith("retention.") and re.fullmatch("[1-9][0-9]{0,2}", text):
            unit = name.rpartition(".")[2]
            declaration.warnings.append(
                node.with_file_and_line(f"{name} is only {text} {unit}; is a unit missing?")
            )
    return values


def _add_topic(declaration: Declaration, name: str, node: Node) -> None:
    if fault := topic_name_fault(name):
        raise node.error(f"this is not a legal topic name: {fault}")
    if name in _TOPIC_KEYS and isinstance(node.value, str):
        raise node.error(f"indent '{name}' further than the name of its topic")
    for key, child in node.mapping().items():
        if key in TOPIC_CONFIGS:
            raise child.error(f"{key} belongs below the key 'settings' of a topic")
    keys = node.mapping(_TOPIC_KEYS)
    topic = Topic(
        keys["partitions"].count(INT_MAX) if "partitions" in keys else None,
        keys["replication-factor"].count(2**15 - 1) if "replication-factor" in keys else None,
        _parse_settings(declaration, keys.get("settings"), TOPIC_CONFIGS),
    )
    if "delete" in keys and keys["delete"].is_true():
        declaration.deleted_topics.add(name)
    else:
        declaration.topics[name] = topic


def _add_user(
    declaration: Declaration, name: str, node: Node, folder: Path, needs_password: bool
) -> None:
    if password_node := node.mapping().get("password"):
        raise password_node.error(
            "keep passwords out of this file: use password-env or password-file"
        )
    keys = node.mapping(_USER_KEYS)
    if "password-env" in keys and "password-file" in keys:
        raise node.error("password-env and password-file exclude each other")
    if name.startswith("User:"):
        declaration.warnings.append(
            node.with_file_and_line("'User:' becomes part of this user's name")
        )
    password = None
    try:
        password = _read_password(keys, folder)
    except ConfigError as error:
        if needs_password:
            raise
        declaration.warnings.append(f"{error}, so the password of {name} is ignored")
    groups = keys["groups"].sequence() if "groups" in keys else []
    declaration.users[name] = User(
        frozenset(group.text().removeprefix("Group:") for group in groups), password
    )


def _read_password(keys: Mapping[str, Node], folder: Path) -> str | None:
    if node := keys.get("password-file"):
        with _errors_located_at(node) as file:
            return read_secret(str(folder / os.path.expanduser(file)), ignore)
    if node := keys.get("password-env"):
        if password := os.environ.get(node.text(), "").rstrip("\r\n"):
            return password
        # A templating tool may have substituted the password itself for the variable's name. The
        # error therefore quotes the text only if it looks like the name of a variable.
        if re.fullmatch("[A-Z]+(_[A-Z0-9]+)*", node.text()):
            raise node.error(f"the variable {node.text()} is empty or not set")
        raise node.error("no variable with this name has a value (write the name without $)")
    return None


def _add_acl_entries(declaration: Declaration, node: Node) -> None:
    if isinstance(node.value, dict):
        keys = node.value
        if keys.keys() != set(_ACL_KEYS):
            raise node.error(
                "expected a right such as 'allow User:alice read topic:orders', without a space "
                f"after a colon, or the keys {', '.join(_ACL_KEYS)}"
            )
        entries = [
            Acl(
                _parse_enum(keys["resource_type"], ResourceType),
                _parse_enum(keys["pattern"], PatternType),
                keys["name"].text(),
                keys["principal"].text(),
                keys["host"].text(),
                _parse_enum(keys["operation"], Operation),
                _parse_enum(keys["permission"], AclPermission),
            )
        ]
    else:
        with _errors_located_at(node) as line:
            entries = parse_right(line)
    declaration.rights.update(entries)
    declaration.warnings += map(
        node.with_file_and_line, dict.fromkeys(filter(None, map(never_matches, entries)))
    )


def _parse_enum[Member: Enum](node: Node, kind: type[Member]) -> Member:
    words = {member.name.lower().replace("_", "-"): member for member in kind}
    return words[node.choice([word for word in words if word not in ("any", "match")])]


def _add_quota(declaration: Declaration, node: Node) -> None:
    selectors = [start + key for key in ENTITY_KEYS.values() for start in ("", "any-")]
    keys = node.mapping((*selectors, *_QUOTA_NAMES))
    names: dict[str, str | None] = {}
    for kind, key in ENTITY_KEYS.items():
        if f"any-{key}" in keys and keys[f"any-{key}"].is_true():
            if key in keys:
                raise node.error(f"{key} and any-{key} exclude each other")
            names[kind] = None
        elif key in keys:
            names[kind] = keys[key].text()
            if names[kind] == "*":
                declaration.warnings.append(
                    node.with_file_and_line(f"* is no wildcard; use 'any-{key}: true'")
                )
    entity = tuple(names.items())
    if not entity:
        raise node.error(f"a quota needs one of {', '.join(selectors)}")
    if entity in declaration.quotas:
        raise node.error("an earlier quota is for the same clients; merge the two")
    declaration.quotas[entity] = {
        key: _parse_quota_limit(key, keys[key]) for key in _QUOTA_NAMES if key in keys
    }


def _parse_quota_limit(key: str, node: Node) -> float:
    with _errors_located_at(node) as text, contextlib.suppress(ValueError):
        if 0 < (number := float(setting_value(key, text))) < math.inf:
            return number
    raise node.error(f"{key} must be a number greater than 0")


def _parse_schemas(nodes: Mapping[str, Node], folder: Path) -> dict[str, Subject]:
    """Parse the subjects, and order them so that each follows the subjects that it references."""
    subjects = {name: _parse_subject(node, folder) for name, node in nodes.items()}
    graph = {}
    for name, subject in subjects.items():
        subject_by_reference = {path: path for path in imports_of(subject.kind, subject.text)}
        subject_by_reference |= {
            reference.name: reference.subject for reference in subject.references
        }
        graph[name] = {
            full_name(target_name, name) for target_name in subject_by_reference.values()
        }
    versioned_edges = {
        (full_name(reference.subject, name), name)
        for name, subject in subjects.items()
        for reference in subject.references
        if reference.version
    }
    while True:
        try:
            order = graphlib.TopologicalSorter({key: sorted(graph[key]) for key in graph})
            return {name: subjects[name] for name in order.static_order() if name in subjects}
        except graphlib.CycleError as error:
            cycle = error.args[1]
        # A reference with an explicit version may point to a schema that is already registered. It
        # then need not constrain the order, so remove such edges to break the cycle.
        edges = versioned_edges.intersection(itertools.pairwise(cycle))
        if not edges:
            raise nodes[cycle[0]].error(f"the references form a cycle: {', '.join(cycle)}")
        for target, name in edges:
            graph[name].remove(target)


def _parse_subject(node: Node, folder: Path) -> Subject:
    keys = node.mapping(("file", "schema", "type", "references", "compatibility"))
    if ("file" in keys) == ("schema" in keys):
        raise node.error("a subject needs either 'file', or 'schema' with the text")
    kind = keys["type"].choice(KINDS) if "type" in keys else None
    with _errors_located_at(keys.get("file") or keys["schema"]) as text:
        name = "the schema"
        if "file" in keys:
            name, text = text, read_text_file(folder / text)
        kind = kind or kind_of(text, name)
    if kind is None:
        raise node.error(f"{name} can be Avro or JSON Schema; add 'type: avro' or 'type: json'")
    references = []
    for name, target in keys["references"].mapping().items() if "references" in keys else ():
        if pinned := re.fullmatch(r"(.+):([1-9][0-9]{0,9})", target.text(), re.S):
            references.append(Reference(name, pinned[1], int(pinned[2])))
        else:
            references.append(Reference(name, target.text(), None))
    level = keys["compatibility"].choice(_COMPATIBILITY_LEVELS) if "compatibility" in keys else None
    return Subject(kind, text, tuple(references), level)
