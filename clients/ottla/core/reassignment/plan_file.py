"""Plan files, in the format of Kafka's kafka-reassign-partitions. Pure.

    {"version": 1, "partitions": [
        {"topic": "t", "partition": 0, "replicas": [2, 3], "log_dirs": ["any", "any"]}]}

`log_dirs` is optional, and ``any`` is its only legal value. To move replicas between the
directories of one broker, use `ottla reassign disks`.
"""

from __future__ import annotations

import json
import reprlib
from collections.abc import Mapping
from typing import Any, Final

from ottla.core.configs.config_spec import INT_MAX
from ottla.core.errors import ConfigError

VERSION: Final = 1
Targets = dict[tuple[str, int], tuple[int, ...]]
"""The target replicas by (topic, partition index), the preferred leader first."""


def plan_text(targets: Mapping[tuple[str, int], tuple[int, ...]]) -> str:
    """Return the text of the plan's file."""
    partitions = [
        {
            "topic": topic,
            "partition": index,
            "replicas": [*replicas],
            "log_dirs": ["any"] * len(replicas),
        }
        for (topic, index), replicas in sorted(targets.items())
    ]
    return json.dumps({"version": VERSION, "partitions": partitions}, indent=1) + "\n"


def parse_plan(text: str) -> Targets:
    """Parse the text of a plan file. Raises ConfigError with one sentence if it is not a plan."""
    try:
        document = json.loads(text, object_pairs_hook=_reject_duplicate_keys)
    except ValueError as error:
        raise ConfigError(f"the plan is not JSON: {error}") from None
    except RecursionError:
        raise ConfigError(
            "the plan is nested too deeply; 'ottla reassign plan' writes one"
        ) from None
    if not isinstance(document, dict) or not isinstance(document.get("partitions"), list):
        raise ConfigError("the plan has no list \"partitions\"; 'ottla reassign plan' writes one")
    if _parse_whole_number(document.get("version", VERSION)) != VERSION:
        version = reprlib.repr(document["version"])
        raise ConfigError(f"the plan has version {version}; only {VERSION} is supported")
    targets: Targets = {}
    for number, entry in enumerate(document["partitions"]):
        key, replicas = _parse_entry(number, entry)
        if key in targets:
            raise ConfigError(f"the plan names {key[0]}-{key[1]} twice")
        targets[key] = replicas
    return targets


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    json_object: dict[str, Any] = {}
    for key, value in pairs:
        if key in json_object:
            raise ConfigError(f"an object of the plan has {reprlib.repr(key)} twice; remove one")
        json_object[key] = value
    return json_object


def _parse_entry(number: int, entry: Any) -> tuple[tuple[str, int], tuple[int, ...]]:
    where = f"entry {number} of the plan"
    if not isinstance(entry, dict):
        raise ConfigError(f"{where} is not an object")
    topic, index = entry.get("topic"), _parse_whole_number(entry.get("partition"))
    if not isinstance(topic, str) or index is None:
        raise ConfigError(f'{where} needs a "topic" and a "partition"')
    raw_replicas = entry.get("replicas")
    replicas = (
        [_parse_whole_number(broker) for broker in raw_replicas]
        if isinstance(raw_replicas, list)
        else []
    )
    valid_ids = tuple(broker for broker in replicas if broker is not None)
    if not valid_ids or len(valid_ids) < len(replicas):
        raise ConfigError(f'{where} ({topic}-{index}) needs "replicas", a list of broker ids')
    if len(set(valid_ids)) != len(valid_ids):
        raise ConfigError(f"{where} ({topic}-{index}) names a broker twice")
    directories = entry.get("log_dirs", [])
    if not isinstance(directories, list) or not all(map(_is_any_log_dir, directories)):
        raise ConfigError(
            f'{where} ({topic}-{index}) names log directories; remove "log_dirs" or write "any". '
            "To move replicas between the directories of a broker, use 'ottla reassign disks'"
        )
    return (topic, index), valid_ids


def _parse_whole_number(value: object) -> int | None:
    """Return a whole number from 0 to `INT_MAX`, or None. Some programs write 1 as 1.0 or "1"."""
    if isinstance(value, str) and value.strip().isdecimal():
        value = float(value.strip())  # int() raises an error for thousands of digits
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return int(value) if 0 <= value <= INT_MAX and value == value // 1 else None


def _is_any_log_dir(value: object) -> bool:
    return isinstance(value, str) and value.strip().lower() == "any"
