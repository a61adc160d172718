"""Reads the `ottla_*` settings of pytest's configuration file, and the marker `pytest.mark.ottla`.
An invalid value raises ConfigError.

A *template* is the value of an environment variable in `ottla_env`. It may contain placeholders
such as `{bootstrap}`, which are replaced by the test cluster's addresses and credentials.
"""

from __future__ import annotations

import re
import ssl
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import pytest

from ottla.core.errors import ConfigError
from ottla.core.text.units import setting_value
from ottla.testing import Cluster
from ottla.tools.local.plan import SettingValue

_GETTER_BY_PLACEHOLDER: Final[dict[str, Callable[[Cluster], str]]] = {
    "bootstrap": lambda cluster: cluster.bootstrap,
    "host": lambda cluster: cluster.address(1).rpartition(":")[0],
    "port": lambda cluster: cluster.address(1).rpartition(":")[2],
    "schema_registry_url": lambda cluster: cluster.schema_registry_url,
    "user": lambda cluster: cluster.client_config.get("sasl.username", ""),
    "password": lambda cluster: cluster.client_config.get("sasl.password", ""),
    "ca_file": lambda cluster: cluster.client_config.get("ssl.ca.location", ""),
}
_PLACEHOLDER_PATTERN: Final = re.compile(r"\$?\{\s*([\w.-]+)\s*\}")
_ASSIGNMENT_PATTERN: Final = re.compile(r"([\w.-]+)\s*=\s*(.*)")
_SECOND_ASSIGNMENT_PATTERN: Final = re.compile(r"\}[\"']?[\s,]+[A-Z_]+\s*=")
_COMMENT_PATTERN: Final = re.compile(r"(^|\s+)#( .*|$)")
_QUOTED_PATTERN: Final = re.compile(r"""(["'])([^"']*)\1""")


def new_cluster(config: pytest.Config, *, has_fixed_ports: bool) -> Cluster:
    file = config.getini("ottla_apply")
    folder = config.inipath.parent if config.inipath else config.rootpath
    settings = _read_assignments(config, "ottla_settings", example="num.partitions=3")
    return Cluster(
        _read_number(config, "ottla_brokers") or 3,
        settings={name: setting_value(name, text) for name, text in settings.items()},
        secure=config.getini("ottla_secure"),
        apply=folder / file if file else None,
        topics=_read_lines(config, "ottla_topics"),
        port=_read_number(config, "ottla_port") if has_fixed_ports else None,
        http_port=_read_number(config, "ottla_http_port") if has_fixed_ports else None,
    )


def variable_templates(config: pytest.Config) -> dict[str, str]:
    templates = _read_assignments(
        config, "ottla_env", example="KAFKA_BOOTSTRAP_SERVERS={bootstrap}"
    )
    for name, template in templates.items():
        if _SECOND_ASSIGNMENT_PATTERN.search(template):
            raise ConfigError(f"ottla_env: put {name} and the next variable on separate lines")
        for unknown in set(_PLACEHOLDER_PATTERN.findall(template)) - set(_GETTER_BY_PLACEHOLDER):
            choices = ", ".join(f"{{{placeholder}}}" for placeholder in _GETTER_BY_PLACEHOLDER)
            raise ConfigError(f"ottla_env: there is no {{{unknown}}} for {name}; use {choices}")
    return templates


def check_early_plugins(config: pytest.Config) -> None:
    """Raise ConfigError if `-p` loads a module of the project. pytest imports such modules before
    any plugin can set a variable.
    """
    for name in config.known_args_namespace.plugins:
        file = Path(getattr(sys.modules.get(name), "__file__", None) or "")
        is_of_project = file.is_relative_to(config.rootpath) and "site-packages" not in file.parts
        if is_of_project and name.partition(".")[0] != "ottla":
            raise ConfigError(
                f"'-p {name}' imports your code before ottla_env is set, so it could reach a real "
                f'cluster; write pytest_plugins = ["{name}"] in conftest.py instead'
            )


def fill_in(template: str, cluster: Cluster) -> str:
    return _PLACEHOLDER_PATTERN.sub(
        lambda found: _GETTER_BY_PLACEHOLDER[found[1]](cluster), template
    )


def fill_in_unserved(template: str, port: int) -> str:
    """Fill in a template as `fill_in` does, with well-formed values for an unused local port."""
    values = {
        "bootstrap": f"127.0.0.1:{port}",
        "host": "127.0.0.1",
        "port": str(port),
        "schema_registry_url": f"http://127.0.0.1:{port}",
        "ca_file": ssl.get_default_verify_paths().cafile or "",
    }
    return _PLACEHOLDER_PATTERN.sub(lambda found: values.get(found[1], "unused"), template)


def marked_settings(item: pytest.Item) -> dict[str, SettingValue]:
    """Return the broker settings from the test's `ottla` markers.

    The marker of a test overrides those of its class and module, setting by setting.
    """
    settings: dict[str, SettingValue] = {}
    for mark in item.iter_markers("ottla"):
        values = [*mark.args, *mark.kwargs.values()]
        has_one_dict = len(values) == 1 and isinstance(values[0], Mapping)
        if not has_one_dict or set(mark.kwargs) - {"settings"}:
            raise ConfigError(
                'write the marker as @pytest.mark.ottla(settings={"num.partitions": 3})'
            )
        settings = {**values[0], **settings}
    return settings


def _read_number(config: pytest.Config, name: str) -> int | None:
    text = _COMMENT_PATTERN.sub("", str(config.getini(name)))
    if not text:
        return None
    if not text.isdecimal() or int(text) == 0:
        raise ConfigError(f"{name} must be a whole number from 1, not {text!r}")
    return int(text)


def _read_lines(config: pytest.Config, name: str) -> list[str]:
    """Return the non-empty lines of a setting without their comments, which pytest leaves in."""
    lines = [_COMMENT_PATTERN.sub("", str(line)).strip() for line in config.getini(name)]
    return [line for line in lines if line]


def _read_assignments(config: pytest.Config, setting: str, *, example: str) -> dict[str, str]:
    values = {}
    for line in _read_lines(config, setting):
        assignment = _ASSIGNMENT_PATTERN.fullmatch(_unquote(line))
        if assignment is None:
            raise ConfigError(f"{setting}: expected lines such as {example}, not {line!r}")
        values[assignment[1]] = _unquote(assignment[2])
    return values


def _unquote(text: str) -> str:
    quoted = _QUOTED_PATTERN.fullmatch(text)
    return quoted[2] if quoted else text
