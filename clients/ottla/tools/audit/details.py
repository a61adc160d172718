"""Lists the values that an entry of the audit log has changed, for its sentence. Pure.

Every word is either copied from the entry, or is in `PHRASES`. The functions raise an error if a
change does not have the usual shape.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from ottla.core.security.accounts import CURRENT_PASSWORD, CUT_OFF, JOIN, LEAVE
from ottla.core.text.offset_lists import NO_OFFSET, offset_text
from ottla.core.text.units import setting_text

PHRASES: Final = {
    "offset": "{} partition {} to {}",
    "previous": "{} from {} to {}",
    "deleted": "{} (was {})",
    "below": "partition {} below offset {}",
    "partition": "partition {}",
    "of topic": "{} partition {}",
    "move": "{} to brokers {}",
    "cancelled": "{} cancelled",
    "broker goal": "{} broker {}",
    "topic goal": "replication factor {} for {}",
    "cluster goal": "{} the cluster",
    "total": "{} in total",
    "level": "to {}",
    "unset": "{} unset",
    "right": "{} {} to {} on {} {}",
    "prefix": " as a prefix",
    "host": " from {}",
    "none": "none matched",
    "more": "and more",
    JOIN: "joins group {}",
    LEAVE: "leaves group {}",
    "cut off": "cut off",
    "readmitted": "readmitted",
    CURRENT_PASSWORD: "new password",
    "words in values": f"{NO_OFFSET} unlimited d h min s ms TiB TB GiB GB MiB MB KiB kB",
}
_SHORTENED_MARK: Final = "…"
"""The last character of a text that the broker has truncated."""


def request_details(entry: Mapping[str, Any], change: Mapping[str, Any]) -> Iterator[str]:
    """Yield what one of Kafka's requests, or a request to the schema registry, has changed."""
    match entry["api"]:
        case "OFFSET_COMMIT" | "ALTER_SHARE_GROUP_OFFSETS" | "OFFSET_DELETE":
            yield from _offsets(change["topics"], change.get("previous_offsets"))
        case "DELETE_SHARE_GROUP_OFFSETS":
            yield from (topic["topic_name"] for topic in _objects(change["topics"]))
        case "DELETE_RECORDS":
            for partition in _objects(change["partitions"]):
                yield PHRASES["below"].format(partition["partition_index"], partition["offset"])
        case "ALTER_PARTITION_REASSIGNMENTS":
            for partition in _objects(change["partitions"]):
                name = PHRASES["partition"].format(partition["partition_index"])
                replicas = partition.get("replicas")
                yield _move(name, replicas) if replicas else PHRASES["cancelled"].format(name)
        case "ALTER_REPLICA_LOG_DIRS":
            for topic in _objects(change["topics"]):
                for index in topic["partitions"]:
                    yield PHRASES["of topic"].format(topic["name"], index)
        case "ELECT_LEADERS":
            yield change["election_type"].lower()
            for partition in _objects(change.get("partition_result", ())):
                yield PHRASES["partition"].format(partition["partition_id"])
        case "CREATE_PARTITIONS":
            yield PHRASES["total"].format(change["count"])
        case "UPDATE_FEATURES":
            yield PHRASES["level"].format(change["max_version_level"])
        case "LEAVE_GROUP":
            for member in _objects(change["members"]):
                yield member.get("group_instance_id") or member["member_id"]
        case "ALTER_USER_SCRAM_CREDENTIALS":
            if "deletions" in change and not change.get("is_last_password"):
                yield change["deletions"]["mechanism"].replace("_", "-")
        case "CREATE_ACLS":
            yield _right({**entry, **change})
        case "DELETE_ACLS" if entry["result"] == "allowed":
            yield from [*map(_right, _objects(change.get("matching_acls", ())))] or [
                PHRASES["none"]
            ]
        case "ALTER_CLIENT_QUOTAS":
            for quota in _objects(change["ops"]):
                name, value = quota["key"], str(quota["value"]).removesuffix(".0")
                yield PHRASES["unset"].format(name) if quota["remove"] else f"{name}={value}"
        case "HTTP":
            yield from _values({key: value for key, value in change.items() if key != "action"})
        case _:
            yield from _settings(change)


def call_details(change: Mapping[str, Any]) -> Iterator[str]:
    """Yield the arguments of one of Ottla's own calls. In the old form, they are in a setting."""
    text = change["arguments"] if "arguments" in change else change["configs"][0]["value"]
    arguments = _parse_arguments(text)
    yield from map(_goal, arguments.pop("goals", ()))
    for partition in arguments.pop("partitions", ()):
        name = PHRASES["of topic"].format(partition["topic"], partition["partition"])
        yield _move(name, partition["replicas"]) if partition.get("replicas") else name
    yield from _values(arguments)
    if text.endswith(_SHORTENED_MARK):
        yield PHRASES["more"]


def account_details(change: Mapping[str, Any]) -> Iterator[str]:
    """Yield the changes of a user's groups and cut-off, from a call or from its old form."""
    settings = [(item["name"], item.get("value")) for item in _objects(change.get("configs", ()))]
    arguments = _parse_arguments(change.get("arguments", "{}"))
    settings += [(JOIN, group) for group in arguments.get("join", ())]
    settings += [(LEAVE, group) for group in arguments.get("leave", ())]
    if arguments.get("cut_off") is not None:
        settings.append((CUT_OFF, json.dumps(arguments["cut_off"])))
    for name, value in settings:
        if name == CUT_OFF:
            yield PHRASES["cut off" if value == "true" else "readmitted"]
        elif name in (JOIN, LEAVE, CURRENT_PASSWORD):
            yield PHRASES[name].format(value)


def _parse_arguments(text: str) -> dict[str, Any]:
    """Parse the JSON arguments of a call. If they were truncated in a list, return the complete
    items before that place.
    """
    candidates = [text]
    if text.endswith(_SHORTENED_MARK):
        candidates = [text[: text.rfind(end) + 1] + "]}" for end in ("},", '",')]
    for candidate in candidates:
        with contextlib.suppress(ValueError):
            return dict(json.loads(candidate))
    return {}


def _values(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield ``name=value`` for each value that is set."""
    for name, value in values.items():
        if value is True:
            yield name
        elif isinstance(value, list) and value:
            yield f"{name}={','.join(map(str, value))}"
        elif isinstance(value, dict):
            yield from _values(value)
        elif value is not False and value not in (None, "", []):
            yield f"{name}={value}"


def _offsets(topics: Iterable[Any], previous: Mapping[str, Any] | None) -> Iterator[str]:
    for topic in _objects(topics):
        name = topic.get("name") or topic["topic_name"]
        for partition in _objects(topic["partitions"]):
            offset = partition.get("committed_offset", partition.get("start_offset"))
            index = partition["partition_index"]
            if previous is None:
                yield PHRASES["of topic" if offset is None else "offset"].format(
                    name, index, offset
                )
                continue
            place = PHRASES["of topic"].format(name, index)
            phrase = PHRASES["deleted" if offset is None else "previous"]
            yield phrase.format(place, offset_text(previous[name][str(index)]), offset)


def _settings(change: Mapping[str, Any]) -> Iterator[str]:
    """Yield the settings of the request, and then those that it has removed by omitting them."""
    previous = change.get("previous_configs", {})
    configs = change.get("configs", ())
    settings = _objects(configs)
    if len(settings) == len(configs):  # a shortened list may lack a setting that is not removed
        omitted = previous.keys() - {setting["name"] for setting in settings}
        settings += [{"name": name, "config_operation": "DELETE"} for name in sorted(omitted)]
    for setting in settings:
        yield _setting(setting, previous.get(setting["name"]))


def _setting(setting: Mapping[str, Any], previous: str | None) -> str:
    name, operation = setting["name"], setting.get("config_operation")
    value = setting.get("value", "")
    sign = {"APPEND": "+=", "SUBTRACT": "-="}.get(str(operation), "=")
    text = PHRASES["unset"].format(name) if operation == "DELETE" else f"{name}{sign}{value}"
    if not previous:
        return text
    if operation in (None, "SET") and value:
        return PHRASES["previous"].format(
            name, setting_text(name, previous), setting_text(name, value)
        )
    return PHRASES["deleted"].format(text, setting_text(name, previous))


def _move(partition: str, replicas: Iterable[Any]) -> str:
    return PHRASES["move"].format(partition, ",".join(map(str, replicas)))


def _goal(goal: Mapping[str, Any]) -> str:
    if goal.get("topic") is not None:
        return PHRASES["topic goal"].format(goal["replication_factor"], goal["topic"])
    if goal.get("broker_id") is not None:
        return PHRASES["broker goal"].format(goal["kind"], goal["broker_id"])
    return PHRASES["cluster goal"].format(goal["kind"])


def _right(acl: Mapping[str, Any]) -> str:
    operation, kind = (acl[key].lower().replace("_", " ") for key in ("operation", "resource_type"))
    text = PHRASES["right"].format(
        acl["permission_type"].lower(), acl["principal"], operation, kind, acl["resource_name"]
    )
    if "PREFIXED" in (acl.get("pattern_type"), acl.get("resource_pattern_type")):
        text += PHRASES["prefix"]
    return text if acl["host"] == "*" else text + PHRASES["host"].format(acl["host"])


def _objects(items: Iterable[Any]) -> list[dict[str, Any]]:
    """Return the items of a list, without the text that ends a shortened list."""
    return [item for item in items if isinstance(item, dict)]
