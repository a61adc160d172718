"""Describes an entry of the audit log (broker/api/audit/entry.py) in one sentence. Pure.

Sentences are computed when an entry is shown, so they also cover the entries of older releases.

Every word of a sentence is either copied from the entry, or is in `VOCABULARY`. The search of the
audit log relies on that to skip entries without parsing them.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Any, Final

from ottla.protocol.extensions.deleted_topics import UNDELETE
from ottla.tools.audit.details import PHRASES, account_details, call_details, request_details

_ITEMS_MAX: Final = 24
"""The most settings, offsets or rights that a sentence lists."""

_ACTIONS: Final[Mapping[str, tuple[str, str]]] = {
    # Requests.
    "CREATE_TOPICS": ("created", "create {resource}"),
    "DELETE_TOPICS": ("deleted", "delete {resource}"),
    "CREATE_PARTITIONS": ("added", "add partitions to {resource}"),
    "DELETE_RECORDS": ("deleted", "delete records of {resource}"),
    "ALTER_PARTITION_REASSIGNMENTS": ("moved", "move replicas of {resource}"),
    "ELECT_LEADERS": ("elected", "elect leaders of {resource}"),
    "ALTER_REPLICA_LOG_DIRS": ("moved", "move replicas to {resource}"),
    "WRITE_TXN_MARKERS": ("ended", "end a transaction in {resource}"),
    "ALTER_CONFIGS": ("replaced", "replace the settings of {resource}"),
    "INCREMENTAL_ALTER_CONFIGS": ("changed", "change the settings of {resource}"),
    "ALTER_CLIENT_QUOTAS": ("changed", "change the quotas of {name}"),
    "ALTER_USER_SCRAM_CREDENTIALS": ("set", "set the password of {resource}"),
    "CREATE_ACLS": ("added", "add a right on {resource}"),
    "CREATE_ACLS ALLOW": ("granted", "grant a right"),
    "CREATE_ACLS DENY": ("added", "add a denial"),
    "DELETE_ACLS": ("removed", "remove rights"),
    "DELETE_ACLS ALLOW": ("revoked", "revoke rights"),
    "DELETE_ACLS DENY": ("removed", "remove denials"),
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
    "/archive/create": ("created", "create a restore point"),
    "/archive/forget": ("let", "let a named restore point expire"),
    "/archive/prune": ("pruned", "prune the archive"),
    "/archive/retire": ("retired", "retire the backups of a cluster"),
    "/archive/undelete": ("cancelled", "cancel a deletion in the archive"),
    "/archive/take-over": ("took", "take over the archive"),
    "/archive/repair": ("repaired", "repair the archive"),
    "/archive/release": ("released", "release restored topics to retention"),
    "/archive/restore": ("restored", "restore from a backup"),
    "/clock/confirm": ("confirmed", "confirm the time of the controller's clock"),
    "/confirmation/serve-reads": ("let", "let an isolated broker serve reads"),
    "/mirror/create": ("created", "create a mirror link"),
    "/mirror/update": ("changed", "change a mirror link"),
    "/mirror/update-login": ("changed", "change the login of a mirror link"),
    "/mirror/pause": ("paused", "pause a mirror link"),
    "/mirror/resume": ("resumed", "resume a mirror link"),
    "/mirror/delete": ("deleted", "delete a mirror link"),
    "/mirror/promote": ("promoted", "promote mirrored topics"),
    "/mirror/failover": ("failed", "fail over mirrored topics"),
    "/mirror/reverse": ("reversed", "reverse a mirror link"),
    "/mirror/reverse-excluding": ("reversed", "reverse a mirror link"),
    "/moves/set-goals": ("began", "begin to move replicas"),
    "/moves/withdraw-goals": ("withdrew", "withdraw goals for moving replicas"),
    "/moves/reassign": ("moved", "move replicas"),
    "/moves/give-up": ("gave", "give up replicas and their records"),
    "/scrub/start": ("started", "start a scrub"),
    "/scrub/stop": ("stopped", "stop a scrub"),
    "/scrub/reset-count": ("reset", "reset the count of damage that scrubs found"),
    "/scrub/give-up": ("gave", "give up damaged records"),
    "/user/set-password": ("set", "set the password of {resource}"),
    "/user/change-password": ("changed", "change the password of {resource}"),
    "/user/rotate-password": ("rotated", "rotate the password of {resource}"),
    "/user/remove-tokens": ("removed", "remove the delegation tokens of {resource}"),
    # Changes in the schema registry.
    "schema register": ("registered", "register a schema for {resource}"),
    "schema delete": ("deleted", "delete schemas of {resource}"),
    "schema config": ("changed", "change the schema settings of {resource}"),
    "schema mode": ("changed", "change the schema mode of {resource}"),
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
    "new user": ("created", "create {resource}"),
    "no user": ("deleted", "delete {resource}"),
    "undelete": ("undeleted", "undelete {resource}"),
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
_FAILED_LOGIN: Final = "Failed login{user}{reason}."
_FAILED_LOGIN_USER: Final = " as user {}"
_CLUSTER: Final = "the cluster"
_SYNONYMS: Final[Mapping[str, str]] = {
    "login": "login",
    "new user": "added",
    "no user": "removed",
    "CREATE_ACLS ALLOW": "added rights",
    "DELETE_ACLS ALLOW": "removed deleted",
}
"""Further words that find an action, such as those that its command prints."""
_CALL_APIS: Final = ("OTTLA_CALL", "INCREMENTAL_ALTER_CONFIGS")
_KAFKA_CONFIG_RESOURCES: Final = ("TOPIC", "GROUP", "BROKER", "BROKER_LOGGER", "CLIENT_METRICS")
"""The resources whose names clients choose, and which may therefore be named like a call."""
_NO_ENTRY: Final = "This line is not an entry of the audit log."
_LOSS_API: Final = "AUDIT_LOG"
_LOSS: Final = "The audit log lost entries of broker {node_id}: {count} were dropped."
_RESETTING_TOOLS: Final = ("ottla", "rpk")
"""The default client ids of tools that commit from outside a group only to reset it."""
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
        *PHRASES.values(),
        *_SYNONYMS.values(),
        _FAILED_LOGIN,
        _FAILED_LOGIN_USER,
        _CLUSTER,
        _LOSS,
        _NO_ENTRY,
    ]
).lower()


def describe_entry(entry: Mapping[str, Any]) -> str:
    """Return the sentence for an entry, which may be malformed: a topic's writers can forge it."""
    sentence = _SENTENCES.get(str(entry.get("result")))
    if sentence is None or "api" not in entry:
        return _NO_ENTRY
    if entry.get("error") == "SASL_AUTHENTICATION_FAILED":
        user, reason = entry.get("attempted_user"), entry.get("reason")
        return _FAILED_LOGIN.format(
            user=_FAILED_LOGIN_USER.format(user) if user else "",
            reason=f": {reason}" if reason else "",
        )
    change = _change_of(entry)
    if entry["api"] == _LOSS_API:
        return _LOSS.format(node_id=entry.get("node_id", ""), count=change.get("lost_entries", ""))
    kind = str(entry.get("resource_type", "")).lower().replace("_", " ")
    name = str(entry.get("resource_name", ""))
    resource = _CLUSTER if kind == "cluster" else f"{kind} {name}".strip()
    key = _action_key(entry, change)
    past, phrase = _ACTIONS[key]
    past_phrase = _ACTIONS_IN_THE_PAST.get(key) or f"{past} {phrase.partition(' ')[2]}"
    details = _details(entry, change, key) if change else []
    values = {"resource": resource, "name": name or resource, "api": entry["api"]}
    return sentence.format(
        who=entry.get("principal", ""),
        did=past_phrase.format_map(values),
        do=phrase.format_map(values),
        details=": " + ", ".join(details) if details else "",
    )


def synonyms_of(entry: Mapping[str, Any]) -> str:
    """Return further words by which a search finds an entry."""
    return _SYNONYMS.get(_action_key(entry, _change_of(entry)), "") if "api" in entry else ""


def _action_key(entry: Mapping[str, Any], change: Mapping[str, Any]) -> str:
    """Return the key in `_ACTIONS` that describes the entry best."""
    api, kind = str(entry["api"]), entry.get("resource_type")
    call, operation = _call_of(entry, change), str(entry.get("operation"))
    if "mechanism" in entry:
        return "login"
    if kind == "PATH":
        return "page"
    if "deletions" in change:
        return "no user" if change.get("is_last_password") else "no password"
    if "is_new_user" in change:  # older releases lack this field
        return "new user" if change["is_new_user"] else "new password"
    if call is not None and call in _ACTIONS:
        return call
    if api == "HTTP" and (key := f"schema {change.get('action')}") in _ACTIONS:
        return key
    if api == "CREATE_TOPICS" and _is_undeletion(change):
        return "undelete"
    if api in ("CREATE_ACLS", "DELETE_ACLS") and change:
        return _acl_action_key(api, change)
    if kind == "USER" and api in _CALL_APIS:
        return "call" if str(entry.get("resource_name")).startswith("/user/") else "account"
    if api == "ALTER_USER_SCRAM_CREDENTIALS" and kind == "USER" and not change:
        return "account"  # a failed request may have set or removed a password
    if api == "OTTLA_CALL" and kind != "CLUSTER":
        return "call"
    if api == "OFFSET_COMMIT" and kind == "GROUP":
        client_id = str(entry.get("client_id"))
        if client_id in _RESETTING_TOOLS or client_id.startswith(_RESETTING_CLIENTS):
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


def _call_of(entry: Mapping[str, Any], change: Mapping[str, Any]) -> str | None:
    """Return the name of the call of an entry, or None if the entry is not about a call.

    The entry of a failed call has no change, and the old form of a call is a change of settings.
    """
    if entry["api"] not in _CALL_APIS or entry.get("resource_type") in _KAFKA_CONFIG_RESOURCES:
        return None
    call = str(change.get("call", entry.get("resource_name")))
    return call if call.startswith("/") else None


def _is_undeletion(change: Mapping[str, Any]) -> bool:
    configs = change.get("configs")
    return isinstance(configs, list) and any(
        isinstance(setting, dict) and setting.get("name") == UNDELETE for setting in configs
    )


def _acl_action_key(api: str, change: Mapping[str, Any]) -> str:
    """Return the key for created or deleted ACLs. Removing a denial is the opposite of revoking."""
    acls = [change] if api == "CREATE_ACLS" else change.get("matching_acls")
    if not isinstance(acls, list):
        return api
    permissions = {str(acl.get("permission_type")) for acl in acls if isinstance(acl, dict)}
    key = f"{api} {' '.join(permissions)}"
    return key if key in _ACTIONS else api


def _details(entry: Mapping[str, Any], change: Mapping[str, Any], key: str) -> list[str]:
    """Return the values that were changed, at most `_ITEMS_MAX`."""
    if key == "account":
        items = account_details(change)
    elif key == "undelete":
        return []
    elif key.startswith("/") and entry.get("resource_type") != "USER":
        items = call_details(change)
    else:
        items = request_details(entry, change)
    try:
        details = [*map(str, islice(items, _ITEMS_MAX + 1))]
    except LookupError, TypeError, AttributeError, ValueError, RecursionError:
        return []  # a missing, shortened or forged change; the raw entry shows it
    if len(details) > _ITEMS_MAX:
        details[_ITEMS_MAX:] = [PHRASES["more"]]
    return details


def _change_of(entry: Mapping[str, Any]) -> Mapping[str, Any]:
    change = entry.get("change")
    return change if isinstance(change, dict) else {}
