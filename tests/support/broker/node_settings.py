"""Settings of a node, by the names that users know: `log_dirs` stands for ``log.dirs``."""

from __future__ import annotations

from functools import cache
from typing import Any

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings, format_setting_value
from broker.settings.loading import load, with_texts

CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAAAQ"
_NAMES = {name.replace(".", "_"): name for name in declared_settings(NodeSettings)}
_ALONE = {
    "OTTLA_NODE_ID": "1",
    "OTTLA_CLUSTER_ID": CLUSTER_ID,
    "OTTLA_CONTROLLER_QUORUM_VOTERS": "1@127.0.0.1:29092",
    "OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "127.0.0.1:19092",
}


def node_settings(**values: Any) -> NodeSettings:
    """Those of node 1, which is alone in its cluster, with `values` in the place of defaults."""
    return changed(_defaults(), **values) if values else _defaults()


@cache
def _defaults() -> NodeSettings:
    return load(NodeSettings, environment=_ALONE).settings


def changed(settings: NodeSettings, **values: Any) -> NodeSettings:
    """`settings` with other values."""
    return with_texts(
        settings, {_NAMES[key]: format_setting_value(value) or "" for key, value in values.items()}
    )
