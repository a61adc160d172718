"""Read a node's settings, and explain what is wrong with them."""

from __future__ import annotations

import socket
from dataclasses import replace

from broker.common.settings.declared import declared
from broker.common.settings.kafka import is_kafka_file, unknown_names
from broker.common.settings.loading import Loaded, load, remarks
from broker.server.settings import NodeSettings
from ottla.core.errors import ConfigError
from ottla.core.text_files import read_text_file


def load_node_settings(path: str, environment: dict[str, str]) -> Loaded[NodeSettings]:
    """Read a node's file and environment; an empty path reads the environment alone."""
    fallback = "latin-1" if path.endswith(".properties") else None  # as Java reads them
    text = read_text_file(path, fallback) if path else ""
    names = declared(NodeSettings)
    try:
        loaded = load(
            NodeSettings,
            text=text,
            file_name=path or "(environment)",
            environment=environment,
        )
    except ConfigError as error:
        if is_kafka_file(text, path):
            from broker.server.settings.kafka.report import report

            raise ConfigError(report(text, path, socket.gethostname())) from None
        others = {
            name: one for name, one in environment.items() if f"{name} is no " not in str(error)
        }
        hints = [*unknown_names(text, names), *remarks(others, names)]
        raise ConfigError("; ".join([str(error), *hints])) from None
    said = remarks(environment, names)
    return replace(loaded, settings=replace(loaded.settings, remarks=said)) if said else loaded
