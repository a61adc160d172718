"""Loads a settings class from a TOML file and the environment.

A *settings class* is a dataclass whose fields declare settings (declared.py). Names are Kafka's
(``log.segment.bytes``). In the environment they are ``OTTLA_LOG_SEGMENT_BYTES``, and a variable
overrides the file. Some settings can be overridden per listener (listener_names.py). Spaces, quotes
and line ends around the value of a variable are removed. Errors name the line or the variable, and
the allowed values.

A *topic default* is a broker setting, such as log.retention.ms, that provides the default of a
topic setting.
"""

from __future__ import annotations

import contextlib
import dataclasses
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from broker.settings import listener_names, toml_text
from broker.settings.declared import (
    TOPIC_SETTING_BY_BROKER_SETTING,
    config_type,
    declared_settings,
    format_setting_value,
    is_settings_class,
    typed_fields,
    values,
)
from broker.settings.kafka import SETTINGS_RAISED_TO_MINIMUM, explain_unsupported
from broker.settings.listener_names import ListenerSetting
from ottla.core.configs.broker_configs import TOPIC_DEFAULTS
from ottla.core.configs.config_spec import ConfigType
from ottla.core.errors import ConfigError
from ottla.core.text.redaction import HIDDEN, without_secrets
from ottla.core.text.similar_names import did_you_mean
from ottla.core.text.units import parse_duration_ms, setting_value
from storage.process.setting_fields import (
    EXPLICIT_NAMES_METADATA_KEY,
    LISTENER_VALUES_FIELD,
    TOPIC_DEFAULTS_FIELD,
    VALUE_OF_METADATA_KEY,
    SettingSpec,
    environment_name,
)

_OTHER_VARIABLES: Final = frozenset(
    {
        "OTTLA_BOOTSTRAP",
        "OTTLA_CLUSTER",
        "OTTLA_CLUSTERS_FILE",
        "OTTLA_DATA",
        "OTTLA_DEBUG",
        "OTTLA_INTERPRETED",
        "OTTLA_LOG_RECORD_CONTENT",
        "OTTLA_SCHEMA_REGISTRY",
        "OTTLA_SERVER_PATH",
    }
)
"""Variables that are no settings, but that users export for Ottla's commands and clients.

Those for a client's login, such as OTTLA_TLS_CA, are still reported. An operator may believe that
they protect the node.
"""


class MisnamedEnvVariablesError(ConfigError):
    """Variables have names that are close to a setting's name, but are not settings.

    `corrections` has, by variable, the assignment that the user most likely meant.
    """

    def __init__(self, corrections: Mapping[str, str]) -> None:
        faults = (f"{name} is no setting; write {meant}" for name, meant in corrections.items())
        super().__init__("; ".join(faults))
        self.corrections = corrections


@dataclass(frozen=True, slots=True)
class LoadedSettings[Settings]:
    """Loaded settings, with the source of each value that is not a default."""

    settings: Settings
    sources: Mapping[str, str]
    """Where each value came from, such as a line of the file or a variable, by the setting's name.
    """
    unknown_variables: tuple[str, ...]
    """The variables that begin with OTTLA_ but name no setting."""
    listener_overrides: Mapping[ListenerSetting, Any]
    """The values of the per-listener settings, `listener.name.NAME.*`."""

    def describe(self) -> list[str]:
        """Return a line with the name, value and source of each given setting. Secrets
        are hidden."""
        by_name = values(self.settings)
        specs = declared_settings(type(self.settings))
        lines = [
            (name, spec, by_name[name]) for name, spec in specs.items() if name in self.sources
        ]
        lines += [
            (listener_setting.name, listener_setting.spec, value)
            for listener_setting, value in self.listener_overrides.items()
        ]
        return [
            f"{name} = {_display_value(spec, value)}  ({self.sources[name]})"
            for name, spec, value in lines
        ]


def _display_value(spec: SettingSpec, value: Any) -> str:
    return HIDDEN if spec.secret else without_secrets(str(format_setting_value(value)))


def load[Settings](
    settings_type: type[Settings],
    *,
    text: str = "",
    file_name: str = "(no file)",
    environment: Mapping[str, str] | None = None,
) -> LoadedSettings[Settings]:
    """Read `settings_type` from TOML `text` and the environment. Raises ConfigError if invalid.

    A variable that begins with OTTLA_ but names no setting is reported, not refused, because
    container platforms inject such names for their services.
    """
    environment = environment or {}
    specs = declared_settings(settings_type)
    given_values: dict[str, Any] = {}
    listener_values: dict[ListenerSetting, Any] = {}
    sources: dict[str, str] = {}
    for name, value in toml_text.parse(text, file_name).items():
        where = f"{file_name}, line {toml_text.line_number_of_setting(text, name)}"
        listener_setting = listener_names.parse_listener_setting(name, specs)
        if listener_setting is not None:
            listener_values[listener_setting] = parse_value_with_unit(
                listener_setting.spec, value, where
            )
            sources[listener_setting.name] = where
            continue
        if name not in specs:
            raise ConfigError(f"{where}: unknown setting '{name}'{_suggestion(name, specs)}")
        given_values[name] = parse_value_with_unit(specs[name], value, where)
        sources[name] = where
    variables = {environment_name(name): name for name in specs}
    for variable in sorted(environment.keys() & variables.keys()):
        name = variables[variable]
        given_values[name] = parse_value_with_unit(
            specs[name], strip_quotes(environment[variable]), variable
        )
        sources[name] = variable
    variables_of_listeners = dict(listener_names.listener_variables(environment, specs))
    for variable, listener_setting in variables_of_listeners.items():
        value = strip_quotes(environment[variable])
        listener_values[listener_setting] = parse_value_with_unit(
            listener_setting.spec, value, variable
        )
        sources[listener_setting.name] = variable
    for spec in specs.values():
        if spec.required and spec.name not in given_values:
            raise ConfigError(
                f"{file_name}: setting '{spec.name}' is missing "
                f"({_first_sentence(spec.documentation)}); add it to the file or set "
                f"{environment_name(spec.name)}"
            )
    unknown = tuple(
        variable
        for variable in sorted(environment)
        if variable.startswith("OTTLA_")
        and variable not in _OTHER_VARIABLES
        and variable not in variables
        and variable not in variables_of_listeners
    )
    _reject_variables_in_wrong_unit(
        {variable: strip_quotes(environment[variable]) for variable in unknown},
        [spec for name, spec in specs.items() if name not in given_values],
    )
    # A field made by value_of() copies another field's setting and has no default, so the declared
    # defaults are passed explicitly. Topic defaults are left out, because the topic settings have
    # their own default values.
    defaults = {name: spec.default for name, spec in specs.items() if name not in TOPIC_DEFAULTS}
    settings = settings_type(
        **_constructor_arguments(
            settings_type, {**defaults, **given_values}, listener_values, frozenset(given_values)
        )
    )
    return LoadedSettings(settings, sources, unknown, listener_values)


def _reject_variables_in_wrong_unit(
    unknown: Mapping[str, str], unset: Iterable[SettingSpec]
) -> None:
    """Raise ConfigError for a variable in the wrong unit, such as OTTLA_LOG_RETENTION_HOURS.

    Ottla does not read such a variable. If its value equals the default, that does no harm.
    Otherwise neither choice is safe: ignoring a longer retention deletes records too early, and so
    does applying a shorter one on a node that has been running without it. The operator must
    decide.
    """
    # A stem is a variable's name without its unit, such as OTTLA_LOG_RETENTION.
    by_stem = {
        environment_name(spec.name).rpartition("_")[0]: spec
        for spec in unset
        if re.search(r"\.(retention|roll|roll\.jitter)\.(ms|minutes)$", spec.name)
    }
    faults = {}
    for variable, value in unknown.items():
        stem, _, unit = variable.rpartition("_")
        spec = by_stem.get(stem)
        if spec is None or not value or not parse_duration_ms(f"1{unit}"):
            continue
        time = f"{value}{unit.lower()}" if re.fullmatch(r"\+?[\d.]+", value) else value
        default_ms = parse_duration_ms(f"{spec.default}{spec.name.rpartition('.')[2]}")
        if default_ms is None or parse_duration_ms(time) != default_ms:
            faults[variable] = f"{environment_name(spec.name)}={time}"
    if faults:
        raise MisnamedEnvVariablesError(faults)


def parse_value_with_unit(spec: SettingSpec, value: Any, where: str) -> Any:
    """Read a value from a file or a variable, where it may have a unit, as in "7d" or "1GiB".

    Values in admin requests do not pass through here, because Kafka accepts no units in them.
    """
    try:
        value = setting_value(spec.name, value) if isinstance(value, str) else value
    except ConfigError as error:
        raise ConfigError(f"{where}: {error}") from None
    if spec.name in SETTINGS_RAISED_TO_MINIMUM and spec.minimum is not None:
        with contextlib.suppress(ValueError):  # parse_setting_value reports it
            value = max(convert(value, spec.config_type), spec.minimum)
    if isinstance(value, str) and value.lower() in spec.choices:
        value = value.lower()
    return parse_setting_value(spec, value, where)


def with_texts[Settings](settings: Settings, texts: Mapping[str, str]) -> Settings:
    """Return a copy of `settings` with the values in `texts`.

    Raises ConfigError for an invalid value or an unknown name.
    """
    specs = declared_settings(type(settings))
    new_values = {}
    for name, text in texts.items():
        if name not in specs:
            raise ConfigError(f"unknown setting '{name}'{_suggestion(name, specs)}")
        new_values[name] = parse_setting_value(specs[name], text, "set at run time")
    return override_with_values(settings, new_values)


def _constructor_arguments(
    settings_type: type,
    by_name: Mapping[str, Any],
    listener_values: Mapping[ListenerSetting, Any],
    given: frozenset[str],
) -> dict[str, Any]:
    """Return the constructor arguments of `settings_type`, creating its nested settings too."""
    arguments: dict[str, Any] = {}
    for field, hint in typed_fields(settings_type):
        if is_settings_class(hint):
            arguments[field.name] = hint(
                **_constructor_arguments(hint, by_name, listener_values, given)
            )
        elif EXPLICIT_NAMES_METADATA_KEY in field.metadata:
            arguments[field.name] = given
        elif TOPIC_DEFAULTS_FIELD in field.metadata:
            arguments[field.name] = _topic_defaults(by_name)
        elif LISTENER_VALUES_FIELD in field.metadata:
            arguments[field.name] = _group_by_listener(listener_values)
        elif field.metadata.get(VALUE_OF_METADATA_KEY) in by_name:
            arguments[field.name] = _convert_to_field_type(
                by_name[field.metadata[VALUE_OF_METADATA_KEY]], hint
            )
    return arguments


def _group_by_listener(listener_values: Mapping[ListenerSetting, Any]) -> dict[str, dict[str, Any]]:
    by_listener: dict[str, dict[str, Any]] = {}
    for setting, value in listener_values.items():
        by_listener.setdefault(setting.listener, {})[setting.spec.name] = value
    return by_listener


def override_with_values[Settings](settings: Settings, found: Mapping[str, Any]) -> Settings:
    """Return a copy of `settings` with the values in `found`, which must have the right types."""
    changes: dict[str, Any] = {}
    for field, hint in typed_fields(type(settings)):
        value = getattr(settings, field.name)
        if is_settings_class(hint):
            changes[field.name] = override_with_values(value, found)
        elif TOPIC_DEFAULTS_FIELD in field.metadata:
            changes[field.name] = {**value, **_topic_defaults(found)}
        elif field.metadata.get(VALUE_OF_METADATA_KEY) in found:
            changes[field.name] = _convert_to_field_type(
                found[field.metadata[VALUE_OF_METADATA_KEY]], hint
            )
    return dataclasses.replace(settings, **changes)  # type: ignore[type-var]


def _topic_defaults(found: Mapping[str, Any]) -> dict[str, str]:
    return {
        topic: found[name]
        for name, topic in TOPIC_SETTING_BY_BROKER_SETTING.items()
        if name in found
    }


def _convert_to_field_type(value: Any, hint: object) -> Any:
    """Convert a topic default, which is text, to the type of the field that receives it."""
    return convert(value, config_type(hint)) if isinstance(value, str) else value


def _first_sentence(documentation: str) -> str:
    """Return the first sentence in a form that fits inside another sentence."""
    first = documentation.split(". ")[0].rstrip(".")
    return first[:1].lower() + first[1:]


def strip_quotes(value: str) -> str:
    """Return a variable's value without the spaces and quotes that an environment file leaves."""
    value = value.strip()
    if len(value) >= 2 and value[0] == value[-1] and value[0] in "\"'":
        return value[1:-1].strip()
    return value


def _suggestion(name: str, known: Iterable[str]) -> str:
    question = did_you_mean(name.lower(), known, count=3)
    return f"; {question}" if question else ""


_TRUE_WORDS: Final = frozenset({"true", "1", "yes", "on"})
_FALSE_WORDS: Final = frozenset({"false", "0", "no", "off"})


def parse_setting_value(spec: SettingSpec, value: Any, where: str) -> Any:
    """Convert `value`, which is text or a TOML value, to the setting's type.

    Topic defaults remain text, since topics and the controller keep theirs as text. Raises a
    ConfigError that names the allowed values and `where`, the source of the value.
    """
    if spec.name in TOPIC_DEFAULTS:
        text = format_setting_value(value) or ""
        fault = TOPIC_DEFAULTS[spec.name].fault(text)
        if fault is not None:
            raise ConfigError(f"{where}: {fault}")
        return text
    try:
        converted = convert(value, spec.config_type)
    except ValueError as error:
        value_suffix = "" if spec.secret else f", not {value!r}"
        raise ConfigError(f"{where}: {spec.name} must be {error}{value_suffix}") from None
    if spec.choices:
        for item in converted if isinstance(converted, tuple) else (converted,):
            if item not in spec.choices:
                allowed = ", ".join(choice or "empty" for choice in spec.choices)
                raise ConfigError(f"{where}: {spec.name} must be one of {allowed}, not {item!r}")
    if isinstance(converted, int) and not isinstance(converted, bool):
        low, high = spec.minimum, spec.maximum
        if (low is not None and converted < low) or (high is not None and converted > high):
            raise ConfigError(
                f"{where}: {spec.name} must be {_describe_range(low, high)}, not {converted}"
            )
    return converted


def _describe_range(low: int | None, high: int | None) -> str:
    if low is not None and high is not None:
        return f"between {low} and {high}"
    return f"at least {low}" if low is not None else f"at most {high}"


def convert(value: Any, kind: ConfigType) -> Any:
    """Convert `value` to the given type. Raises a ValueError that names what the type accepts."""
    match kind:
        case ConfigType.BOOLEAN:
            if isinstance(value, bool):
                return value
            if isinstance(value, str) and value.strip().lower() in _TRUE_WORDS | _FALSE_WORDS:
                return value.strip().lower() in _TRUE_WORDS
            raise ValueError("true or false")
        case ConfigType.INT | ConfigType.LONG:
            if isinstance(value, int) and not isinstance(value, bool):
                return value
            if isinstance(value, str) and re.fullmatch(r"\s*[+-]?\d+\s*", value):
                return int(value)
            raise ValueError("a whole number")
        case ConfigType.LIST:
            if isinstance(value, str):
                return tuple(item.strip() for item in value.split(",") if item.strip())
            if isinstance(value, list) and all(isinstance(item, str) for item in value):
                return tuple(value)
            raise ValueError("a list of strings, or one string with commas")
    if isinstance(value, str):
        return value
    raise ValueError("a string")


_KUBERNETES_VARIABLE_PATTERN: Final = re.compile(
    r"OTTLA(_.*)?_(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_.*)?)"
)
"""Matches the variables that Kubernetes creates for a Service whose name begins with ottla."""
_TYPO_NAME_SIMILARITY_MIN: Final = 0.85


def ignored_variable_warnings(
    environment: Mapping[str, str], names: Iterable[str]
) -> tuple[str, ...]:
    """Return warnings about variables that were probably meant as settings, but are not read.

    Kafka settings that Ottla does not need cause no warning, because nobody misses their effect.
    `names` are the names of all settings.
    """
    setting_variables = {environment_name(name): name for name in names}
    warnings = []
    variables_by_reason: dict[str, list[str]] = {}
    for variable in sorted(environment):
        if variable in setting_variables or not variable.startswith("OTTLA_"):
            continue
        if variable in _OTHER_VARIABLES or _KUBERNETES_VARIABLE_PATTERN.fullmatch(variable):
            continue
        reason = explain_unsupported(variable.removeprefix("OTTLA_").lower().replace("_", "."))
        if reason is not None:
            variables_by_reason.setdefault(reason, []).append(variable)
        elif question := did_you_mean(
            variable, setting_variables, cutoff=_TYPO_NAME_SIMILARITY_MIN
        ):
            warnings.append(f"{variable} is ignored; {question}")
    warnings += [
        f"{', '.join(variables)} without effect: {reason}"
        for reason, variables in variables_by_reason.items()
    ]
    kafka_variables: list[str] = []
    for variable in sorted(environment):
        ottla_name = re.sub(r"^KAFKA_(CFG_)?", "OTTLA_", variable)
        if (
            ottla_name in setting_variables
            and variable != ottla_name
            and ottla_name not in environment
        ):
            kafka_variables.append(variable)
    if kafka_variables:
        warnings.append(
            f"{', '.join(kafka_variables)}: variables that begin with KAFKA_ are ignored; those "
            "of Ottla begin with OTTLA_"
        )
    return tuple(warnings)
