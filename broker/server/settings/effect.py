"""Warns of settings that a node was given, but that have no effect on it.

Each setting declares which role reads it, and what prerequisite it has, such as a TLS listener or
another setting (storage/process/setting_fields.py). This module compares those declarations with
the node's roles and settings. It does no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from broker.api.network.settings import ClientListener
from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings, values
from storage.process.setting_fields import (
    LISTENER_PREFIX,
    NEEDS_OAUTH_LISTENER,
    NEEDS_SASL_LISTENER,
    NEEDS_TLS_LISTENER,
    SettingSpec,
)

_FOLDER_SETTINGS: Final = frozenset({"log.dirs", "metadata.log.dir"})
"""The container image sets both of these folders, because one image serves every role.

If both are set, the folder of a role that the node lacks therefore causes no warning.
"""
_NEW_TOPIC_DEFAULT_SETTINGS: Final = ("num.partitions", "default.replication.factor")
_FLUSH_SETTINGS: Final = frozenset({"log.flush.interval.messages", "log.flush.interval.ms"})


def no_effect_warnings(settings: NodeSettings) -> list[str]:
    """Return one warning for each reason why settings have no effect.

    Raises ConfigError if the listeners are invalid.
    """
    identity = settings.identity
    specs = declared_settings(NodeSettings)
    by_name = values(settings)
    listeners = settings.client_listeners() if identity.is_broker else []
    # Everything that a setting can need: the other settings, and the kinds of listeners.
    present = {**by_name, **_listener_kinds(listeners)}
    causes: dict[str, list[str]] = defaultdict(list)
    for name in sorted(settings.given):
        spec = specs[name]
        if spec.role and spec.role not in identity.process_roles:
            # The chained test means: `name` is a folder setting, and both of these were given.
            is_expected = identity.is_shared_between_roles or (
                name in _FOLDER_SETTINGS <= settings.given
            )
            if not is_expected and by_name[name] not in (None, "", ()):
                causes[f"only nodes with the role {spec.role} read this; set it there"].append(name)
        elif _lacks_prerequisite(spec, by_name[name], present):
            causes[_describe_missing_prerequisite(spec, present)].append(name)
        elif name in _FLUSH_SETTINGS and not settings.storage.has_write_caching:
            causes["every record is synced unless ottla.log.write.caching is true"].append(name)
    for name, cause in _ineffective_listener_settings(settings, listeners, by_name):
        causes[cause].append(name)
    for name in _unused_client_certificate_settings(settings, listeners):
        causes["clients are not asked for a certificate; see ssl.client.auth"].append(name)
    warnings = [f"{', '.join(names)}: no effect, since {cause}" for cause, names in causes.items()]
    size_settings = [name for name in _NEW_TOPIC_DEFAULT_SETTINGS if name in settings.given]
    if size_settings and not (identity.is_controller or identity.is_shared_between_roles):
        warnings.append(
            f"{', '.join(size_settings)}: on a broker, this applies to topics that the broker "
            "creates by itself; for topics that clients create, set it on the controllers"
        )
    return warnings


def _listener_kinds(listeners: Sequence[ClientListener]) -> dict[str, bool]:
    """Return for TLS, SASL and OAuth whether any of the listeners uses it."""
    return {
        NEEDS_TLS_LISTENER: any(listener.bound.uses_tls for listener in listeners),
        NEEDS_SASL_LISTENER: any(listener.bound.uses_sasl for listener in listeners),
        NEEDS_OAUTH_LISTENER: any(listener.accepts_tokens for listener in listeners),
    }


def _lacks_prerequisite(spec: SettingSpec, value: Any, present: Mapping[str, Any]) -> bool:
    """Whether the setting has no effect because something that it needs is missing.

    Returns False if the value is the default or empty, because templates of settings files list
    many such values.
    """
    return bool(spec.needs) and not present[spec.needs or ""] and value not in (spec.default, "")


def _describe_missing_prerequisite(spec: SettingSpec, present: Mapping[str, Any]) -> str:
    if spec.needs in (NEEDS_TLS_LISTENER, NEEDS_SASL_LISTENER, NEEDS_OAUTH_LISTENER):
        return f"this needs {spec.needs}"
    if present[spec.needs or ""] is False:
        return f"{spec.needs} is false"
    return f"{spec.needs} is not set"


def _ineffective_listener_settings(
    settings: NodeSettings, listeners: Sequence[ClientListener], by_name: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield (name, cause) for each per-listener value that its listener cannot use."""
    specs = declared_settings(NodeSettings)
    for listener in listeners:
        present = {**by_name, **_listener_kinds([listener])}
        for name, value in settings.listener_overrides.get(listener.bound.name, {}).items():
            if _lacks_prerequisite(specs[name], value, present):
                own_name = f"{LISTENER_PREFIX}{listener.bound.name.lower()}.{name}"
                yield own_name, _describe_missing_prerequisite(specs[name], present)


def _unused_client_certificate_settings(
    settings: NodeSettings, listeners: Sequence[ClientListener]
) -> Iterator[str]:
    """Yield each setting for client certificates whose TLS listeners ask for no certificate."""
    with_tls = [listener for listener in listeners if listener.bound.uses_tls]
    for name, unset in (("ssl.crl.location", ""), ("ssl.principal.mapping.rules", "DEFAULT")):
        # The listeners that read each spelling of the setting: the general one, or their own.
        readers: dict[str, list[ClientListener]] = defaultdict(list)
        for listener in with_tls:
            if (values(listener.tls)[name] or unset) != unset:
                is_own = name in settings.listener_overrides.get(listener.bound.name, {})
                prefix = f"{LISTENER_PREFIX}{listener.bound.name.lower()}." if is_own else ""
                readers[prefix + name].append(listener)
        for spelling, its_readers in readers.items():
            if not any(listener.asks_for_certificate for listener in its_readers):
                yield spelling
