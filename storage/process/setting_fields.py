"""How the packages of a server declare their settings: one dataclass field for each.

    @dataclass(frozen=True, slots=True)
    class GroupSettings:
        max_size: int = setting(
            "group.max.size", 2**31 - 1, "The most members that one group may have.", minimum=1
        )

A declaration has everything that a user needs to know: the name, which is Kafka's if Kafka has the
setting, the type, the default, the allowed values, what the setting does, and when a change takes
effect. An ordinary dataclass field, without `setting(…)`, is an internal limit that users cannot
change.

A declaration also says when the setting has an effect, so that a node can warn if it has none:
`role` is the role that reads it, and `needs` is another setting that must be set, or a kind of
listener. A `section` states both for all settings of a class that do not state their own.

`broker/settings` reads values from a file and from the environment.
"""

from __future__ import annotations

import dataclasses
import re
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from ottla.core.configs.broker_configs import CLUSTER_WIDE_ONLY
from ottla.core.configs.config_spec import ConfigSpec, ConfigType

SETTING_METADATA_KEY: Final = "ottla.setting"
"""Key of a field's metadata: the SettingSpec that the field declares."""
VALUE_OF_METADATA_KEY: Final = "ottla.value_of"
"""Key of a field's metadata: the name of the setting whose value the field receives."""
TOPIC_DEFAULTS_FIELD: Final = "ottla.topic_defaults"
"""Key of a field's metadata: the field receives the defaults of topics."""
LISTENER_VALUES_FIELD: Final = "ottla.listener_values"
"""Key of a field's metadata: the field receives the settings that are overridden per listener."""
EXPLICIT_NAMES_METADATA_KEY: Final = "ottla.given"
"""Key of a field's metadata: the field receives the names of the settings that were set."""
SECTION_METADATA_KEY: Final = "ottla.section"
"""Key of a field's metadata: `role` and `needs` for the settings of the class that it holds."""
LISTENER_PREFIX: Final = "listener.name."
"""``listener.name.NAME.ssl.key.location`` is the value of ``ssl.key.location`` for one listener."""

BROKER_ROLE: Final = "broker"
CONTROLLER_ROLE: Final = "controller"
ANY_ROLE: Final = ""
NO_PREREQUISITE: Final = ""
NEEDS_TLS_LISTENER: Final = "a listener with TLS"
NEEDS_SASL_LISTENER: Final = "a listener with SASL"
NEEDS_OAUTH_LISTENER: Final = "a listener with OAUTHBEARER in sasl.enabled.mechanisms"


class UpdateMode(Enum):
    """When a changed value takes effect. The words are those of Kafka's manual."""

    READ_ONLY = "read-only"
    """A change takes effect at the next start of the node."""
    PER_BROKER = "per-broker"
    """A change takes effect at once, for one broker or as the default of all brokers."""
    CLUSTER_WIDE = "cluster-wide"
    """A change takes effect at once, but only as the default of all brokers."""


@dataclass(frozen=True, slots=True)
class SettingSpec:
    """A setting as its package declares it. Bounds are inclusive."""

    name: str
    documentation: str
    default: Any = None
    minimum: int | None = None
    maximum: int | None = None
    choices: tuple[str, ...] = ()
    required: bool = False
    """Whether the setting must be set, because it has no default."""
    secret: bool = False
    update_mode: UpdateMode = UpdateMode.READ_ONLY
    config_type: ConfigType = ConfigType.STRING
    """The type of the value. For a setting that is read at the start, the type annotation of its
    field is used instead (broker/settings).
    """
    allowed: str = ""
    """The allowed values in words, if bounds and choices do not describe them."""
    per_listener: bool = False
    """Whether a client listener may have its own value (`LISTENER_PREFIX`)."""
    role: str | None = None
    """The role that reads the setting. If it is None, the section's role applies."""
    needs: str | None = None
    """What the setting needs in order to have an effect. If it is None, the section's value
    applies.

    It is the name of a setting that must be true or have a value, a kind of listener, or
    NO_PREREQUISITE.
    """


def environment_name(name: str) -> str:
    """Return the name of the environment variable that sets the setting `name`."""
    return "OTTLA_" + re.sub(r"[.-]", "_", name).upper()


def setting(
    name: str,
    default: Any = dataclasses.MISSING,
    documentation: str = "",
    *,
    minimum: int | None = None,
    maximum: int | None = None,
    choices: tuple[str, ...] = (),
    secret: bool = False,
    per_listener: bool = False,
    role: str | None = None,
    needs: str | None = None,
) -> Any:
    """Return a field that declares the setting `name`, which a node reads when it starts.

    Without a default the setting is required. With `per_listener`, each client listener may have
    its own value.
    """
    required = default is dataclasses.MISSING
    spec = SettingSpec(
        name,
        documentation,
        None if required else default,
        minimum,
        maximum,
        choices,
        required,
        secret,
        per_listener=per_listener,
        role=role,
        needs=needs,
    )
    metadata = {SETTING_METADATA_KEY: spec, VALUE_OF_METADATA_KEY: name}
    return dataclasses.field(default=default, repr=not secret, metadata=metadata)


def section(
    role: str | None = None, needs: str | None = None, *, default: Any = dataclasses.MISSING
) -> Any:
    """Return a field that holds a settings class.

    `default` is that class, if the field is optional.
    """
    return dataclasses.field(
        default_factory=default, metadata={SECTION_METADATA_KEY: (role, needs)}
    )


def run_time_setting(
    config: ConfigSpec, *, role: str | None = None, needs: str | None = None
) -> Any:
    """Return a field for a setting that can be changed while brokers run.

    Such settings are declared in ottla/core/configs/broker_configs.py, because the controller
    checks each change.
    """
    default: Any = config.default
    match config.config_type:
        case ConfigType.BOOLEAN:
            default = default == "true"
        case ConfigType.INT | ConfigType.LONG:
            default = int(default)
        case ConfigType.DOUBLE:
            default = float(default)
    spec = SettingSpec(
        config.name,
        config.documentation,
        default,
        config.minimum,
        config.maximum,
        update_mode=update_mode(config.name),
        config_type=config.config_type,
        allowed=config.allowed,
        role=role,
        needs=needs,
    )
    return dataclasses.field(
        default=default, metadata={SETTING_METADATA_KEY: spec, VALUE_OF_METADATA_KEY: config.name}
    )


def value_of(name: str, default: Any = dataclasses.MISSING) -> Any:
    """Return a field that receives the value of a setting which another package declares.

    `default` applies only to an object that is not read from settings.
    """
    return dataclasses.field(default=default, metadata={VALUE_OF_METADATA_KEY: name})


def topic_defaults_of_node() -> Any:
    """Return a field that receives the topic defaults that are set for the node.

    The keys are the names of the topic settings.
    """
    return dataclasses.field(default_factory=dict, metadata={TOPIC_DEFAULTS_FIELD: True})


def explicit_setting_names_field() -> Any:
    """Return a field that receives the names of the settings in the file or the environment."""
    return dataclasses.field(default=frozenset(), metadata={EXPLICIT_NAMES_METADATA_KEY: True})


def listener_values() -> Any:
    """Return a field that receives the settings that are overridden for single listeners.

    It is a mapping from the name of a listener, in capitals, to values by the name of the setting.
    """
    return dataclasses.field(default_factory=dict, metadata={LISTENER_VALUES_FIELD: True})


def update_mode(name: str) -> UpdateMode:
    """Return whether a run-time setting is changed for the whole cluster or for each broker."""
    return UpdateMode.CLUSTER_WIDE if name in CLUSTER_WIDE_ONLY else UpdateMode.PER_BROKER
