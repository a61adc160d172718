"""Describes an entry of the audit log (broker/api/audit/entry.py) in one sentence. Pure.

Sentences are computed when an entry is shown, so they also cover the entries of older releases.

Every word of a sentence is either copied from the entry, or is in `VOCABULARY`. The search of the
audit log relies on that to skip entries without parsing them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ottla.core.security.accounts import CURRENT_PASSWORD, CUT_OFF, JOIN, LEAVE

_ITEMS_MAX: Final = 5
"""The most settings, offsets or rights that a sentence lists."""

_ACTIONS: Final[Mapping[str, tuple[str, str]]] = {
    # Requests.
    "CREATE_TOPICS": ("created", "create {resource}"),
    "DELETE_TOPICS": ("deleted", "delete {resource}"),
    "CREATE_PARTITIONS": ("added", "add partitions to {resource}"),
    "DELETE_RECORDS": ("deleted", "delete records of {resource}"),
    "ALTER_PARTITION_REASSIGNMENTS": ("changed", "change the reassignment of {resource}"),
    "ELECT_LEADERS": ("elected", "elect leaders of {resource}"),
    "ALTER_REPLICA_LOG_DIRS": ("moved", "move replicas to {resource}"),
    "WRITE_TXN_MARKERS": ("ended", "end a transaction in {resource}"),
    "ALTER_CONFIGS": ("replaced", "replace the settings of {resource}"),
    "INCREMENTAL_ALTER_CONFIGS": ("changed", "change the settings of {resource}"),
    "ALTER_CLIENT_QUOTAS": ("changed", "change the quotas of {name}"),
    "ALTER_USER_SCRAM_CREDENTIALS": ("set", "set the password of {resource}"),
    "CREATE_ACLS": ("added", "add a right on {resource}"),
    "DELETE_ACLS": ("removed", "remove rights"),
    "CREATE_DELEGATION_TOKEN": ("created", "create {resource}"),
    "RENEW_DELEGATION_TOKEN": ("renewed", "renew {resource}"),
    "EXPIRE_DELEGATION_TOKEN": ("changed", "change the expiry of {resource}"),
    "DELETE_GROUPS": ("deleted", "delete {resource}"),
    "OFFSET_COMMIT": ("reset", "reset or commit the offsets of {resource}"),
    "LEAVE_GROUP": ("removed", "remove members from {resource}"),
    "OFFSET_DELETE": ("deleted", "delete offsets of {resource}"),
    "ALTER_SHARE_GROUP_OFFSETS": ("reset", "reset the offsets of {resource}"),
    "DELETE_SHARE_GROUP_OFFSETS": ("deleted", "delete offsets of {resource}"),
    "UNREGISTER_BROKER": ("unregistered", "unregister {resource}"),
    "UPDATE_FEATURES": ("changed", "change the level of {resource}"),
    "UNREGISTER_CONTROLLER": ("unregistered", "unregister {resource}"),
    "ADD_RAFT_VOTER": ("added", "add {resource} to the quorum"),
    "REMOVE_RAFT_VOTER": ("removed", "remove {resource} from the quorum"),
    # Ottla's own calls.
    "/user/set-password": ("set", "set the password of {resource}"),
    "/user/change-password": ("changed", "change the password of {resource}"),
    "/user/rotate-password": ("rotated", "rotate the password of {resource}"),
    "/user/remove-tokens": ("removed", "remove the delegation tokens of {resource}"),
    # Operations, for the requests that are not listed above.
    "READ": ("read", "read {resource}"),
    "WRITE": ("wrote", "write to {resource}"),
    "CREATE": ("created", "create {resource}"),
    "DELETE": ("deleted", "delete {resource}"),
    "ALTER": ("changed", "change {resource}"),
    "DESCRIBE": ("described", "describe {resource}"),
    "ALTER_CONFIGS operation": ("changed", "change the settings of {resource}"),
    "DESCRIBE_CONFIGS": ("read", "read the settings of {resource}"),
    # Cases that `_action_key` recognizes.
    "login": ("logged", "log in"),
    "page": ("opened", "open {name}"),
    "call": ("called", "call {name}"),
    "request": ("sent", "send {api}"),
    "request for": ("sent", "send {api} for {resource}"),
    "reset": ("reset", "reset the offsets of {resource}"),
    "commit": ("committed", "commit offsets of {resource}"),
    "new user": ("added", "add {resource}"),
    "new password": ("changed", "change the password of {resource}"),
    "no password": ("removed", "remove a password of {resource}"),
    "account": ("changed", "change the account of {resource}"),
}
"""For each action, the past tense of its verb, and its phrase, which begins with that verb."""
_ACTIONS_IN_THE_PAST: Final = {"OFFSET_COMMIT": "reset or committed the offsets of {resource}"}
_SENTENCES: Final = {
    "allowed": "{who} {did}{details}.",
    "denied": "{who} was not allowed to {do}.",
    "failed": "{who} failed to {do}.",
    "unknown": "{who} tried to {do}{details}. The outcome is unknown.",
}
_PHRASES: Final = {
    "cluster": "the cluster",
    "offset": "{} partition {} to {}",
    "below": "partition {} below offset {}",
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
}
_NO_ENTRY: Final = "This line is not an entry of the audit log."
_RESETTING_CLIENTS: Final = ("ottla-console", "ottla-http", "adminclient-")
_COMMITTING_CLIENTS: Final = ("consumer-",)
"""The beginnings of default client ids. Only the client id distinguishes a reset from the commit of
a consumer that assigns partitions to itself.
"""

VOCABULARY: Final = " ".join(
    [
        *(word for action in _ACTIONS.values() for word in action),
        *_ACTIONS_IN_THE_PAST.values(),
        *_SENTENCES.values(),
        *_PHRASES.values(),
        _NO_ENTRY,
    ]
).lower()


def describe_entry(entry: Mapping[str, Any]) -> str:
    """Return the sentence for an entry, which may be malformed: a topic's writers can forge it."""
    sentence = _SENTENCES.get(str(entry.get("result")))
    if sentence is None or "api" not in entry:
        return _NO_ENTRY
    change = entry.get("change")
    change = change if isinstance(change, dict) else {}
    kind = str(entry.get("resource_type", "")).lower().replace("_", " ")
    name = str(entry.get("resource_name", ""))
    resource = _PHRASES["cluster"] if kind == "cluster" else f"{kind} {name}".strip()
    key = _action_key(entry, change)
    past, phrase = _ACTIONS[key]
    past_phrase = _ACTIONS_IN_THE_PAST.get(key) or f"{past} {phrase.partition(' ')[2]}"
    try:
        details = [*_details(entry, change, key)]
    except LookupError, TypeError, AttributeError, ValueError, RecursionError:
        details = []  # a shortened or forged change; the raw entry shows it
    if len(details) > _ITEMS_MAX:
        details[_ITEMS_MAX:] = [_PHRASES["more"]]
    values = {"resource": resource, "name": name or resource, "api": entry["api"]}
    return sentence.format(
        who=entry.get("principal", ""),
        did=past_phrase.format_map(values),
        do=phrase.format_map(values),
        details=": " + ", ".join(details) if details else "",
    )


def _action_key(entry: Mapping[str, Any], change: Mapping[str, Any]) -> str:
    """Return the key in `_ACTIONS` that describes the entry best."""
    api, kind = str(entry["api"]), entry.get("resource_type")
    call, operation = str(change.get("call")), str(entry.get("operation"))
    if "mechanism" in entry or entry.get("error") == "SASL_AUTHENTICATION_FAILED":
        return "login"
    if kind == "PATH":
        return "page"
    if "deletions" in change:
        return "no password"
    if "is_new_user" in change:  # older releases lack this field
        return "new user" if change["is_new_user"] else "new password"
    if call.startswith("/") and call in _ACTIONS:
        return call
    if kind == "USER" and api in ("OTTLA_CALL", "INCREMENTAL_ALTER_CONFIGS"):
        return "call" if str(entry.get("resource_name")).startswith("/user/") else "account"
    if api == "ALTER_USER_SCRAM_CREDENTIALS" and kind == "USER" and not change:
        return "account"  # a failed request may have set or removed a password
    if api == "OTTLA_CALL" and kind != "CLUSTER":
        return "call"
    if api == "OFFSET_COMMIT" and kind == "GROUP":
        client_id = str(entry.get("client_id"))
        if client_id.startswith(_RESETTING_CLIENTS):
            return "reset"
        return "commit" if client_id.startswith(_COMMITTING_CLIENTS) else api
    # A refusal names the resource on which a right is missing, which may not be the changed one.
    is_other_resource = entry.get("result") == "denied" and (
        kind == "CLUSTER" or api == "OFFSET_COMMIT"
    )
    if is_other_resource and api != "HTTP":
        return "request for"
    if api in _ACTIONS:
        return api
    if kind is None:
        return "request"
    if operation == "ALTER_CONFIGS":
        return "ALTER_CONFIGS operation"
    return operation if operation in _ACTIONS else "request for"


def _details(entry: Mapping[str, Any], change: Mapping[str, Any], key: str) -> Iterable[str]:
    """Yield what was changed. Raises an error if `change` does not have the usual shape."""
    if not change:
        return
    if key == "account":
        yield from _account_details(change)
    elif entry["api"] == "OFFSET_COMMIT":
        for topic in _objects(change["topics"]):
            for partition in _objects(topic["partitions"]):
                yield _PHRASES["offset"].format(
                    topic["name"], partition["partition_index"], partition["committed_offset"]
                )
    elif key == "DELETE_RECORDS":
        for partition in _objects(change["partitions"]):
            yield _PHRASES["below"].format(partition["partition_index"], partition["offset"])
    elif key == "no password":
        yield change["deletions"]["mechanism"].replace("_", "-")
    elif key == "CREATE_ACLS":
        yield _right({**entry, **change})
    elif key == "DELETE_ACLS" and entry["result"] == "allowed":
        yield from [*map(_right, _objects(change.get("matching_acls", ())))] or [_PHRASES["none"]]
    elif key == "ALTER_CLIENT_QUOTAS":
        for quota in _objects(change["ops"]):
            value = str(quota["value"]).removesuffix(".0")
            name = quota["key"]
            yield _PHRASES["unset"].format(name) if quota["remove"] else f"{name}={value}"
    else:
        for setting in _objects(change.get("configs", ())):
            name, how = setting["name"], setting.get("config_operation")
            sign = {"APPEND": "+=", "SUBTRACT": "-="}.get(str(how), "=")
            value = setting.get("value", "")
            yield _PHRASES["unset"].format(name) if how == "DELETE" else f"{name}{sign}{value}"


def _account_details(change: Mapping[str, Any]) -> Iterable[str]:
    """Yield the changes of a user's groups and cut-off, from a call or from its old form."""
    settings = [(item["name"], item.get("value")) for item in _objects(change.get("configs", ()))]
    arguments = json.loads(change.get("arguments", "{}"))
    settings += [(JOIN, group) for group in arguments.get("join", ())]
    settings += [(LEAVE, group) for group in arguments.get("leave", ())]
    if arguments.get("cut_off") is not None:
        settings.append((CUT_OFF, json.dumps(arguments["cut_off"])))
    for name, value in settings:
        if name == CUT_OFF:
            yield _PHRASES["cut off" if value == "true" else "readmitted"]
        elif name in (JOIN, LEAVE, CURRENT_PASSWORD):
            yield _PHRASES[name].format(value)


def _right(acl: Mapping[str, Any]) -> str:
    operation, kind = (acl[key].lower().replace("_", " ") for key in ("operation", "resource_type"))
    text = _PHRASES["right"].format(
        acl["permission_type"].lower(), acl["principal"], operation, kind, acl["resource_name"]
    )
    if "PREFIXED" in (acl.get("pattern_type"), acl.get("resource_pattern_type")):
        text += _PHRASES["prefix"]
    return text if acl["host"] == "*" else text + _PHRASES["host"].format(acl["host"])


def _objects(items: Iterable[Any]) -> list[dict[str, Any]]:
    """Return the items of a list, without the text that ends a shortened list."""
    return [item for item in items if isinstance(item, dict)]
