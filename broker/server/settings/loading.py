"""Reads a node's settings, and explains what is wrong with them."""

from __future__ import annotations

import os
import re
import socket
import sys
from dataclasses import replace
from typing import Final

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings, format_setting_value, values
from broker.settings.kafka import is_kafka_file, kafka_only_setting_hints
from broker.settings.loading import (
    LoadedSettings,
    MisnamedEnvVariablesError,
    ignored_variable_warnings,
    load,
)
from ottla.core.errors import ConfigError
from ottla.core.text.characters import invisible_warning
from ottla.core.text.properties import read_properties_text
from ottla.core.text.text_files import read_text_file
lazy from broker.server.settings.kafka.report import kafka_file_error_message

_PATH_SETTING_PATTERN: Final = re.compile(r".*\.(dirs?|files?|location)|ottla\.archive\.url")


def load_node_settings(path: str, environment: dict[str, str]) -> LoadedSettings[NodeSettings]:
    """Read a node's file and environment; an empty path reads the environment alone."""
    read = read_properties_text if path.endswith(".properties") else read_text_file
    text = read(path) if path else ""
    names = declared_settings(NodeSettings)
    try:
        loaded = load(
            NodeSettings,
            text=text,
            file_name=path or "(environment)",
            environment=environment,
        )
    except ConfigError as error:
        if is_kafka_file(text, path):
            raise ConfigError(kafka_file_error_message(text, path, socket.gethostname())) from None
        misnamed = error.corrections if isinstance(error, MisnamedEnvVariablesError) else {}
        others = {name: value for name, value in environment.items() if name not in misnamed}
        hints = [*kafka_only_setting_hints(text, names), *ignored_variable_warnings(others, names)]
        raise ConfigError("; ".join([str(error), *hints])) from None
    texts = _configured_values_without_secrets(loaded)
    for name in filter(_PATH_SETTING_PATTERN.fullmatch, texts):
        _check_paths_encodable(name, texts[name])
    # Warn of values that contain invisible characters.
    invisible = (invisible_warning(name, text) for name, text in texts.items())
    warnings = (*ignored_variable_warnings(environment, names), *filter(None, invisible))
    return (
        replace(loaded, settings=replace(loaded.settings, remarks=warnings)) if warnings else loaded
    )


def _configured_values_without_secrets(loaded: LoadedSettings[NodeSettings]) -> dict[str, str]:
    """Return the values from the file and the environment by name, without secrets."""
    by_name, specs = values(loaded.settings), declared_settings(NodeSettings)
    given = [(name, specs[name], by_name[name]) for name in loaded.sources if name in specs]
    given += [
        (listener_setting.name, listener_setting.spec, value)
        for listener_setting, value in loaded.listener_overrides.items()
    ]
    return {
        name: format_setting_value(value) or "" for name, spec, value in given if not spec.secret
    }


def _check_paths_encodable(name: str, path: str) -> None:
    try:
        os.fsencode(path)
    except UnicodeEncodeError:
        raise ConfigError(
            f"{name} has a character that the locale's encoding ({sys.getfilesystemencoding()}) "
            "lacks; set LC_ALL=C.UTF-8, or choose another path"
        ) from None
