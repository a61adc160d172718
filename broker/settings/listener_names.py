"""Parses the names of settings that apply to only one client listener, as in Kafka.

    listener.name.sasl_ssl.ssl.key.location     in a file
    OTTLA_LISTENER_NAME_SASL_SSL_SSL_KEY_LOCATION     as a variable

Both examples set ``ssl.key.location`` for the listener SASL_SSL alone. The name of a listener has
no dot, but it may have underscores. In an environment variable, no separator therefore shows where
that name ends. It is found by matching the end of the variable's name against the known settings.

In this module, `known` maps the name of each declared setting to its specification.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from storage.process.setting_fields import LISTENER_PREFIX, SettingSpec, environment_name


@dataclass(frozen=True, slots=True)
class ListenerSetting:
    """A setting of one listener. `listener` is in capitals, as `ListenerAddress.name`."""

    listener: str
    spec: SettingSpec

    @property
    def name(self) -> str:
        return f"{LISTENER_PREFIX}{self.listener.lower()}.{self.spec.name}"


def parse_listener_setting(name: str, known: Mapping[str, SettingSpec]) -> ListenerSetting | None:
    """Return the per-listener setting that a name in a file means, or None for any other name."""
    if not name.startswith(LISTENER_PREFIX):
        return None
    listener, _, setting = name.removeprefix(LISTENER_PREFIX).partition(".")
    spec = known.get(setting)
    return (
        ListenerSetting(listener.upper(), spec) if spec is not None and spec.per_listener else None
    )


def spec_of(name: str, known: Mapping[str, SettingSpec]) -> SettingSpec | None:
    """Return the setting that `name` sets for the node or for one listener, or None."""
    listener_setting = parse_listener_setting(name, known)
    return known.get(name) if listener_setting is None else listener_setting.spec


def listener_variables(
    environment: Mapping[str, str], known: Mapping[str, SettingSpec]
) -> Iterator[tuple[str, ListenerSetting]]:
    """Yield each variable that sets a per-listener setting, together with that setting."""
    start = environment_name(LISTENER_PREFIX)
    endings = {
        environment_name(spec.name).removeprefix("OTTLA"): spec
        for spec in known.values()
        if spec.per_listener
    }
    for variable in sorted(environment):
        if not variable.startswith(start):
            continue
        for ending, spec in endings.items():
            listener = variable.removeprefix(start).removesuffix(ending)
            if variable.endswith(ending) and listener:
                yield variable, ListenerSetting(listener, spec)
