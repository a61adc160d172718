"""The schema registry's handlers for `/config` and `/mode`, as in Confluent's REST API.

A *config* holds the compatibility *level*, such as BACKWARD, and related options. A *mode* says
whether writes or imports are allowed. Both can be set for a *scope*: one subject, a context (a
namespace of subjects), or the whole registry. A narrower scope takes precedence, except over the
mode READONLY_OVERRIDE.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from broker.web.registry.call import HandlerResult, RegistryRequest
from broker.web.registry.errors import (
    Code,
    RegistryError,
    subject_not_found,
    unsupported_feature_error,
)
from ottla.core.security.acls import Operation
from ottla.schemas.state import (
    ALL_CONTEXTS,
    DEFAULT_CONTEXT,
    RegistryState,
    context_of,
    full_name,
    is_context,
    scopes_of,
)

COMPATIBILITY_LEVELS: Final = (
    "NONE",
    *(
        f"{direction}{end}"
        for direction in ("BACKWARD", "FORWARD", "FULL")
        for end in ("", "_TRANSITIVE")
    ),
)
MODES: Final = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")
COMPATIBILITY_POLICIES: Final = ("STRICT", "LENIENT")
_DEFAULT_CONFIG: Final = {"compatibilityLevel": "BACKWARD"}
_INHERITED_LEVEL_KEY: Final = "levelIsInherited"
"""The field that marks a stored config's compatibility level as a copy of the inherited level.

Karapace, another registry that may read the same topic, fails on a config without a level. Such a
config is therefore stored with a copy, which this registry ignores.
"""


class _Config(msgspec.Struct, rename="camel", omit_defaults=True):
    compatibility: str | None = None
    compatibility_level: str | None = None
    """The level under the name that responses use. A program may send back what it has received."""
    compatibility_group: str | None = None
    compatibility_policy: str | None = None
    alias: str | None = None
    normalize: bool | None = None
    validate_fields: bool | None = None
    validate_new_schemas: bool | None = None
    validate_rules: bool | None = None
    default_metadata: dict[str, Any] | None = None
    override_metadata: dict[str, Any] | None = None
    default_rule_set: dict[str, Any] | None = None
    override_rule_set: dict[str, Any] | None = None


class _Mode(msgspec.Struct):
    mode: str | None = None


def config_of(state: RegistryState, subject: str | None) -> dict[str, Any]:
    """Return the settings that apply to a subject, or to the registry if `subject` is None."""
    config = dict(_DEFAULT_CONFIG)
    for scope in reversed(scopes_of(subject)):
        config.pop("alias", None)  # it is not inherited
        config |= _config_without_inheritance(state, scope)
    return config


def _config_without_inheritance(state: RegistryState, subject: str | None) -> dict[str, Any]:
    """Return the settings of this scope alone, without any that it inherits."""
    config = dict(state.configs.get(subject, {}))
    if config.pop(_INHERITED_LEVEL_KEY, False):
        config.pop("compatibilityLevel", None)
    return config


def mode_of(state: RegistryState, subject: str | None) -> str:
    """Return the mode that applies to a subject, or to the registry if `subject` is None."""
    return state.modes.get(_scope_of_mode(state, subject), "READWRITE")


def _scope_of_mode(state: RegistryState, subject: str | None) -> str | None:
    """Return the scope whose mode applies to `subject`, or `subject` if no scope has a mode."""
    scopes = [scope for scope in scopes_of(subject) if scope in state.modes]
    overriding = [scope for scope in scopes if state.modes[scope] == "READONLY_OVERRIDE"]
    return (overriding or scopes or [subject])[0]


def check_writable(state: RegistryState, subject: str | None) -> None:
    if mode_of(state, subject).startswith("READONLY"):
        what = "The registry" if subject is None else f"Subject {subject}"
        scope = _scope_of_mode(state, subject)
        where = "/mode" if scope is None else f"/mode/{scope}"
        raise RegistryError(
            Code.NOT_PERMITTED, f"{what} is in read-only mode; set READWRITE with PUT {where}."
        )


def get_config(call: RegistryRequest) -> HandlerResult:
    subject = _scope_for_read(call)
    if subject is None or subject in call.state.configs or call.query_flag("defaultToGlobal"):
        return HandlerResult(config_of(call.state, subject))
    raise RegistryError(
        Code.NO_SUBJECT_CONFIG,
        f"Subject '{subject}' does not have subject-level compatibility configured; "
        "add ?defaultToGlobal=true for the level in force.",
    )


def put_config(call: RegistryRequest) -> HandlerResult:
    """Change a config. A field that is left out keeps its value. A null removes any field but the
    level.
    """
    subject = _scope_for_change(call)
    given_settings = msgspec.to_builtins(call.body(_Config))
    sent_fields = call.body(dict[str, Any])
    nulls = {name for name, value in sent_fields.items() if value is None}
    if unknown := sorted(sent_fields.keys() - given_settings.keys() - nulls):
        raise unsupported_feature_error(f"the config '{unknown[0][:100]}'")
    removed = nulls - {"compatibility", "compatibilityLevel"}
    level = given_settings.pop("compatibility", given_settings.pop("compatibilityLevel", None))
    if (level is None and not given_settings and not removed) or (
        level is not None and level.upper() not in COMPATIBILITY_LEVELS
    ):
        raise RegistryError(
            Code.INVALID_LEVEL,
            "Invalid compatibility level. Set 'compatibility' to one of "
            f"{', '.join(COMPATIBILITY_LEVELS)}.",
        )
    if (
        policy := given_settings.get("compatibilityPolicy")
    ) is not None and policy.upper() not in COMPATIBILITY_POLICIES:
        raise unsupported_feature_error(
            f"the policy '{policy[:50]}'", f"use {' or '.join(COMPATIBILITY_POLICIES)}"
        )
    if given_settings.get("alias"):
        _check_alias(call, subject, given_settings["alias"])
    check_writable(call.state, subject)
    scope_config = _config_without_inheritance(call.state, subject)
    config = {
        name: value for name, value in scope_config.items() if name not in removed
    } | given_settings
    if level is not None:
        config["compatibilityLevel"] = given_settings["compatibility"] = level.upper()
    elif "compatibilityLevel" not in config:
        inherited = config_of(call.state, subject)["compatibilityLevel"]
        config |= {"compatibilityLevel": inherited, _INHERITED_LEVEL_KEY: True}
    if config == call.state.configs.get(subject):
        return HandlerResult(given_settings)
    return HandlerResult(given_settings, call.state.config_records(subject, config))


def _check_alias(call: RegistryRequest, subject: str | None, alias: str) -> None:
    """Check that the user may make `subject` an alias of `alias`.

    This needs a right on the target, because an alias directs other users' registrations there.
    """
    state, target = call.state, full_name(alias, subject or "")
    if subject is None or target in (subject, "") or is_context(subject) or is_context(target):
        message = "An alias leads from one subject to another; use PUT /config/SUBJECT."
        raise RegistryError(Code.INVALID_SUBJECT, message)
    if target == state.alias_target(subject):
        return
    call.rights.require(Operation.ALTER_CONFIGS, target)
    if further := state.alias_target(target):
        message = f"Subject '{target}' is an alias itself; name '{further}' instead."
        raise RegistryError(Code.INVALID_SUBJECT, message)
    # Clients fetch a referenced schema by subject and version, so they would follow the new alias.
    # The target must therefore have the same schema under each referenced version.
    for version in state.versions(subject, deleted=True):
        target_version = state.version(target, version.version)
        if state.referrers(subject, version.version) and not (
            target_version and target_version.content == version.content
        ):
            raise RegistryError(
                Code.REFERENCE_EXISTS,
                f"One or more references exist to version {version.version} of '{subject}'; "
                f"'{target}' needs the same schema under that version.",
            )


def delete_config(call: RegistryRequest) -> HandlerResult:
    subject, state = _scope_for_change(call), call.state
    check_writable(state, subject)
    if subject in state.configs:
        return HandlerResult(config_of(state, subject), state.config_records(subject, None))
    if subject is not None:
        raise subject_not_found(subject)
    return HandlerResult(_DEFAULT_CONFIG)


def get_mode(call: RegistryRequest) -> HandlerResult:
    subject = _scope_for_read(call)
    if subject is None or subject in call.state.modes or call.query_flag("defaultToGlobal"):
        return HandlerResult({"mode": mode_of(call.state, subject)})
    raise RegistryError(
        Code.NO_SUBJECT_MODE,
        f"Subject '{subject}' does not have subject-level mode configured; "
        "add ?defaultToGlobal=true for the mode in force.",
    )


def put_mode(call: RegistryRequest) -> HandlerResult:
    subject, state = _scope_for_change(call), call.state
    mode = (call.body(_Mode).mode or "").upper()
    if mode not in MODES:
        raise RegistryError(Code.INVALID_MODE, f"Invalid mode. Use one of {', '.join(MODES)}.")
    if mode == "IMPORT" and mode_of(state, subject) != mode and not call.query_flag("force"):
        versions = (
            version for version in state.all_versions() if subject in scopes_of(version.subject)
        )
        if any(not version.deleted for version in versions):
            raise RegistryError(
                Code.NOT_PERMITTED,
                "Cannot import since found existing subjects; add ?force=true to import anyway.",
            )
    is_set = state.modes.get(subject) == mode
    return HandlerResult({"mode": mode}, () if is_set else state.mode_records(subject, mode))


def delete_mode(call: RegistryRequest) -> HandlerResult:
    """Delete a mode. With `recursive`, the subjects of a context lose their modes too."""
    subject, state = _scope_for_change(call), call.state
    names = [subject] if subject in state.modes else []
    mode = state.modes.get(subject) or mode_of(state, subject)
    if call.query_flag("recursive") and (subject is None or is_context(subject)):
        context = DEFAULT_CONTEXT if subject is None else context_of(subject)
        names += [n for n in state.modes if n and n != subject and context_of(n) == context]
    if not names and subject is not None:
        raise subject_not_found(subject)
    for name in names:
        call.rights.require(Operation.ALTER_CONFIGS, name)
    records = [record for name in names for record in state.mode_records(name, None)]
    return HandlerResult({"mode": mode}, records)


def _subject_or_context_from_path(call: RegistryRequest) -> str | None:
    """Return the subject or context that the path names, or None for the whole registry.

    The path may leave out the last colon of a context.
    """
    name, state = call.path.get("subject"), call.state
    is_known = name in state.subjects or name in state.configs or name in state.modes
    return f"{name}:" if not is_known and is_context(f"{name}:") else name


def _scope_for_read(call: RegistryRequest) -> str | None:
    subject = _subject_or_context_from_path(call)
    if subject is not None and not call.rights.permitted(Operation.DESCRIBE, [subject]):
        call.rights.require(Operation.DESCRIBE_CONFIGS, subject)
    return subject


def _scope_for_change(call: RegistryRequest) -> str | None:
    subject = _subject_or_context_from_path(call)
    if subject == ALL_CONTEXTS:
        call.rights.require(Operation.ALTER_CONFIGS, None)
    call.rights.require(Operation.ALTER_CONFIGS, subject)
    return subject
