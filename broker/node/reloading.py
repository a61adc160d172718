"""Handles SIGHUP: opens the log file again, and reloads the settings.

Every thread blocks the signal from the start of the process, and one thread waits for it. SIGHUP's
default action, which kills the process, therefore never applies, even while the node starts or
stops. A signal that arrives during the start stays pending and is handled later.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import threading
from collections.abc import Callable
from typing import Any, Final

from broker.api import resolved
from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.settings.declared import values
from broker.settings.loading import override_with_values
from ottla.core.configs import broker_configs
from ottla.core.errors import ConfigError
from storage.process.setting_fields import LISTENER_PREFIX

logger = logging.getLogger(__name__)

RELOADABLE_SETTINGS: Final = frozenset(
    {
        "log.level",
        broker_configs.LEADER_THROTTLED_RATE.name,
        broker_configs.FOLLOWER_THROTTLED_RATE.name,
        broker_configs.ALTER_LOG_DIRS_RATE.name,
        broker_configs.MAX_CONNECTIONS.name,
        broker_configs.MAX_CONNECTIONS_PER_IP.name,
        broker_configs.MAX_CONNECTIONS_PER_IP_OVERRIDES.name,
        broker_configs.LOG_CLEANER_BACKOFF_MS.name,
        broker_configs.LOG_CLEANER_DEDUPE_BUFFER_SIZE.name,
        broker_configs.PRODUCER_ID_EXPIRATION_MS.name,
        broker_configs.TRANSACTION_PARTITION_VERIFICATION.name,
        broker_configs.DEAD_LETTER_AUTO_CREATE.name,
        broker_configs.DEAD_LETTER_TOPIC_PREFIX.name,
    }
)
"""The settings that a broker applies at a reload, through `LiveSettings`. Others need a restart."""


def watch_sighup() -> asyncio.Event:
    """Return an event of the running loop that each SIGHUP sets."""
    loop, received = asyncio.get_running_loop(), asyncio.Event()

    def wait() -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            while True:
                signal.sigwait([signal.SIGHUP])
                loop.call_soon_threadsafe(received.set)

    threading.Thread(target=wait, name="sighup", daemon=True).start()
    return received


def reload_settings(running: NodeSettings, read: Callable[[], NodeSettings]) -> NodeSettings | None:
    """Return the settings with which the node continues, and log the outcome.

    This call blocks on disk I/O.

    Returns None if the new settings cannot be used. Only the names of changed settings are logged,
    because values may be secret.
    """
    try:
        new_settings = read()
        validate(new_settings)
    except Exception as error:  # a bad settings file must not end a running node
        is_unforeseen = not isinstance(error, ConfigError)
        logger.error("reload failed, so the old settings stay: %s", error, exc_info=is_unforeseen)
        return None
    before, after = _all_values(running), _all_values(new_settings)
    changed = {name for name in {*before, *after} if before.get(name) != after.get(name)}
    logging.getLogger().setLevel(new_settings.process_log.level.upper())
    resolved.invalidate()
    logger.info(
        "reloaded the settings; applied: %s",
        _join_sorted(changed & RELOADABLE_SETTINGS) or "nothing",
    )
    if changed - RELOADABLE_SETTINGS:
        logger.warning(
            "these changes need a restart: %s", _join_sorted(changed - RELOADABLE_SETTINGS)
        )
    return override_with_values(
        running, {name: after[name] for name in changed & RELOADABLE_SETTINGS}
    )


def _all_values(settings: NodeSettings) -> dict[str, Any]:
    by_name = dict(values(settings))
    for listener, overrides in settings.listener_overrides.items():
        by_name |= {
            f"{LISTENER_PREFIX}{listener.lower()}.{name}": overrides[name] for name in overrides
        }
    return by_name


def _join_sorted(names: set[str]) -> str:
    return ", ".join(sorted(names))
