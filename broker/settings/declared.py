"""Lists the settings that a settings class declares, and reads their values.

A *settings class* is a dataclass whose fields declare settings (storage/process/setting_fields.py).
A field may also be another settings class, a *section*, whose settings count as those of the outer
class. A *topic default* is a broker setting, such as log.retention.ms, that provides the default of
a topic setting.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import Any, Final, TypeGuard, get_origin, get_type_hints

from ottla.core.configs.broker_configs import CLUSTER_WIDE_ONLY, TOPIC_DEFAULTS
from ottla.core.configs.config_spec import ConfigType
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from storage.process.setting_fields import (
    ANY_ROLE,
    BROKER_ROLE,
    CONTROLLER_ROLE,
    NO_PREREQUISITE,
    SECTION_METADATA_KEY,
    SETTING_METADATA_KEY,
    TOPIC_DEFAULTS_FIELD,
    VALUE_OF_METADATA_KEY,
    SettingSpec,
    UpdateMode,
    update_mode,
)

TOPIC_SETTING_BY_BROKER_SETTING: Final[Mapping[str, str]] = {
    config.broker_setting: config.name
    for config in TOPIC_CONFIGS.values()
    if config.broker_setting is not None
}
"""Maps the broker setting that holds a topic default to the name of the topic setting."""

_CONFIG_TYPE_BY_HINT: Final[Mapping[object, ConfigType]] = {
    bool: ConfigType.BOOLEAN,
    bool | None: ConfigType.BOOLEAN,
    int: ConfigType.LONG,  # LONG fits every number; the setting declares its own range
    int | None: ConfigType.LONG,
    str: ConfigType.STRING,
    str | None: ConfigType.STRING,
}


def declared_settings(settings_type: type) -> Mapping[str, SettingSpec]:
    """Return all settings of a class by name, in declaration order. Topic defaults come last."""
    return _collect_setting_specs(settings_type)


@cache
def _collect_setting_specs(settings_type: type) -> Mapping[str, SettingSpec]:
    specs: dict[str, SettingSpec] = {}
    # (setting name, role) of each `value_of()` field, which copies a setting that is declared
    # elsewhere.
    receivers: list[tuple[str, str]] = []
    has_topic_defaults = False
    for holder, field, hint in _all_fields(settings_type):
        role, needs = _section_role_and_needs(settings_type, holder)
        if VALUE_OF_METADATA_KEY in field.metadata and SETTING_METADATA_KEY not in field.metadata:
            receivers.append((field.metadata[VALUE_OF_METADATA_KEY], role))
        if TOPIC_DEFAULTS_FIELD in field.metadata:
            has_topic_defaults = True
        elif (
            SETTING_METADATA_KEY in field.metadata
            and field.metadata[SETTING_METADATA_KEY].name not in TOPIC_DEFAULTS
        ):
            spec: SettingSpec = field.metadata[SETTING_METADATA_KEY]
            if spec.name in specs:
                raise TypeError(f"{spec.name} is declared twice; use value_of() in one place")
            if spec.update_mode is UpdateMode.READ_ONLY:
                spec = dataclasses.replace(spec, config_type=config_type(hint))
            specs[spec.name] = dataclasses.replace(
                spec,
                role=role if spec.role is None else spec.role,
                needs=needs if spec.needs is None else spec.needs,
            )
    for name, role in receivers:
        if name in specs and specs[name].role != role:  # both roles read it
            specs[name] = dataclasses.replace(specs[name], role=ANY_ROLE)
    return {**specs, **_TOPIC_DEFAULT_SPECS} if has_topic_defaults else specs


def _section_role_and_needs(settings_type: type, holder: tuple[str, ...]) -> tuple[str, str]:
    """Return the node role that reads a field, and the field's prerequisite (`needs`).

    Each comes from the innermost enclosing section that declares one.
    """
    role, needs = ANY_ROLE, NO_PREREQUISITE
    for name in holder:
        field, settings_type = next(
            typed_field
            for typed_field in typed_fields(settings_type)
            if typed_field[0].name == name
        )
        own_role, own_needs = field.metadata.get(SECTION_METADATA_KEY, (None, None))
        role = role if own_role is None else own_role
        needs = needs if own_needs is None else own_needs
    return role, needs


def values(settings: Any) -> Mapping[str, Any]:
    """Return the value of each setting by name. Topic defaults are included only if they
    are set."""
    by_name: dict[str, Any] = {}
    for holder, field, _ in _all_fields(settings.__class__):
        value = settings
        for name in (*holder, field.name):
            value = getattr(value, name)
        if TOPIC_DEFAULTS_FIELD in field.metadata:
            by_name |= {
                name: value[topic]
                for name, topic in TOPIC_SETTING_BY_BROKER_SETTING.items()
                if topic in value
            }
        elif (
            SETTING_METADATA_KEY in field.metadata
            and field.metadata[SETTING_METADATA_KEY].name not in TOPIC_DEFAULTS
        ):
            by_name[field.metadata[SETTING_METADATA_KEY].name] = value
    return by_name


def format_setting_value(value: object) -> str | None:
    """Return a value as the text that is reported, or None if the value is not set."""
    match value:
        case None:
            return None
        case bool():
            return "true" if value else "false"
        case tuple() | list():
            return ",".join(str(item) for item in value)
    return str(value)


def config_type(hint: object) -> ConfigType:
    """Return the type of setting that a field with this type hint accepts."""
    if get_origin(hint) is tuple:
        return ConfigType.LIST
    if hint not in _CONFIG_TYPE_BY_HINT:
        raise TypeError(f"no setting can have the type {hint}")
    return _CONFIG_TYPE_BY_HINT[hint]


def typed_fields(settings_type: type) -> Iterator[tuple[dataclasses.Field[Any], Any]]:
    """Yield the fields of a class, each with its type."""
    hints = _type_hints(settings_type)
    for field in dataclasses.fields(settings_type):
        yield field, hints[field.name]


@cache
def _type_hints(settings_type: type) -> Mapping[str, Any]:
    return get_type_hints(settings_type)


def is_settings_class(hint: object) -> TypeGuard[type]:
    """Whether a field of this type holds settings of its own."""
    return isinstance(hint, type) and dataclasses.is_dataclass(hint)


@cache
def _all_fields(
    settings_type: Any, holder: tuple[str, ...] = ()
) -> Sequence[tuple[tuple[str, ...], dataclasses.Field[Any], Any]]:
    """Return (holder, field, type) for each field of a class and of its nested settings classes.

    `holder` is the path of field names that leads to the object with that field.
    """
    fields: list[tuple[tuple[str, ...], dataclasses.Field[Any], Any]] = []
    for field, hint in typed_fields(settings_type):
        if is_settings_class(hint):
            fields += _all_fields(hint, (*holder, field.name))
        else:
            fields.append((holder, field, hint))
    return fields


_TOPIC_DEFAULT_SPECS: Final = {
    name: SettingSpec(
        name,
        config.documentation,
        config.default,
        config.minimum,
        config.maximum,
        update_mode=update_mode(name),
        config_type=config.config_type,
        allowed=config.allowed,
        role=CONTROLLER_ROLE if name in CLUSTER_WIDE_ONLY else BROKER_ROLE,
        needs=NO_PREREQUISITE,
    )
    for name, config in TOPIC_DEFAULTS.items()
}
