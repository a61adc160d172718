from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest

import broker
from broker.api.configs.loggers import (
    KAFKA_LOGGER_ALIASES,
    KAFKA_LOGGER_NAME,
    alter_loggers,
    describe_loggers,
)
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError

SET, DELETE, APPEND = ConfigOperation.SET, ConfigOperation.DELETE, ConfigOperation.APPEND
REPOSITORY = Path(broker.__file__).parents[1]
CLEANER = logging.getLogger("storage.compaction.compactor")


@pytest.fixture(autouse=True)
def restored_levels() -> Iterator[None]:
    loggers = [
        logging.getLogger(),
        *map(logging.getLogger, (KAFKA_LOGGER_NAME, *KAFKA_LOGGER_ALIASES.values())),
    ]
    before = [one.level for one in loggers]
    logging.getLogger().setLevel(logging.INFO)
    yield
    for one, level in zip(loggers, before, strict=True):
        one.setLevel(level)


def alter(name: str, level: str | None, *, validate_only: bool = False) -> None:
    change = ConfigChange(name, DELETE if level is None else SET, level)
    alter_loggers(1, "1", [change], validate_only=validate_only)


def levels() -> dict[str, str | None]:
    return {entry.name: entry.value for entry in describe_loggers(1, "1", None)}


def test_a_name_of_kafka_controls_the_logger_of_the_same_events() -> None:
    alter("kafka.log.LogCleaner", "DEBUG")
    assert CLEANER.isEnabledFor(logging.DEBUG)
    assert (levels()[CLEANER.name], levels()["storage"]) == ("DEBUG", "INFO")


def test_a_logger_keeps_its_own_level_until_that_is_deleted() -> None:
    alter("kafka.log.LogCleaner", "ERROR")
    alter(KAFKA_LOGGER_NAME, "TRACE")
    assert not CLEANER.isEnabledFor(logging.WARNING)
    assert (levels()["kafka.server.ControllerServer"], levels()["root"]) == ("TRACE", "INFO")
    alter("kafka.log.LogCleaner", None)
    assert CLEANER.isEnabledFor(logging.DEBUG)
    alter(KAFKA_LOGGER_NAME, None)
    alter("root", "FATAL")
    assert not CLEANER.isEnabledFor(logging.ERROR)
    assert levels()["kafka.log.LogCleaner"] == "FATAL"


def test_a_validation_changes_nothing() -> None:
    alter(KAFKA_LOGGER_NAME, "DEBUG", validate_only=True)
    assert levels()[KAFKA_LOGGER_NAME] == "INFO"


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (ConfigChange("storage", SET, "OFF"), ErrorCode.INVALID_CONFIG),
        (ConfigChange("storage", SET, "debug"), ErrorCode.INVALID_CONFIG),
        (ConfigChange("storage.nothing", SET, "INFO"), ErrorCode.INVALID_CONFIG),
        (ConfigChange("storage", APPEND, "INFO"), ErrorCode.INVALID_REQUEST),
        (ConfigChange("root", DELETE), ErrorCode.INVALID_REQUEST),
    ],
)
def test_one_wrong_change_prevents_all(change: ConfigChange, code: ErrorCode) -> None:
    before = levels()
    with pytest.raises(ProtocolError) as raised:
        alter_loggers(
            1, "1", [ConfigChange(KAFKA_LOGGER_NAME, SET, "DEBUG"), change], validate_only=False
        )
    assert (raised.value.code, levels()) == (code, before)


@pytest.mark.parametrize("name", ["", "2"])
def test_a_broker_has_only_its_own_loggers(name: str) -> None:
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        describe_loggers(1, name, None)
    with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
        alter_loggers(1, name, [], validate_only=False)


@pytest.mark.parametrize("alias", KAFKA_LOGGER_ALIASES)
def test_an_alias_names_code_that_logs_and_is_in_the_manual(alias: str) -> None:
    path = REPOSITORY / KAFKA_LOGGER_ALIASES[alias].replace(".", "/")
    files = path.rglob("*.py") if path.is_dir() else [path.with_suffix(".py")]
    assert any("getLogger(__name__)" in one.read_text() for one in files)
    assert f"`{alias}`" in (REPOSITORY / "docs/operate/operating.md").read_text()
