"""Checks the arguments of faults. Each function raises ConfigError with what to write instead."""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from typing import Final, TypeVar

from ottla.core.errors import ConfigError, ErrorCode
from ottla.protocol.api import API_SPECS, ApiKey, ApiSpec
from ottla.protocol.entities import EntityType, paths

T = TypeVar("T")

SECONDS_MAX: Final = 3_600


def api_named(api: str | ApiKey) -> ApiSpec:
    name = api.name if isinstance(api, ApiKey) else str(api)
    return _named("API", name, {spec.name: spec for spec in API_SPECS}, "Produce")


def error_named(error: ErrorCode | str | int) -> ErrorCode:
    name = next((code.name for code in ErrorCode if code == error), str(error))
    code = _named("error code", name, ErrorCode.__members__, "NOT_LEADER_OR_FOLLOWER")
    if code is ErrorCode.NONE:
        raise ConfigError("NONE is not an error; to end a fault, call its undo()")
    return code


def check_topic(api: ApiSpec, topic: object) -> None:
    if topic is None:
        return
    if not isinstance(topic, str) or not topic:
        raise ConfigError(f"topic must be the name of one topic, not {topic!r}")
    named = {kind for kind, _ in paths(api.request_type, api.max_version)}
    # A ShareFetch names only the changes of its session.
    if api.key is ApiKey.SHARE_FETCH or not named & {EntityType.TOPIC_NAME, EntityType.TOPIC_ID}:
        raise ConfigError(f"{api.name} requests cannot be chosen by topic; leave topic out")


def check_times(times: object) -> None:
    if times is not None and (not isinstance(times, int) or times < 1):
        raise ConfigError(f"times must be a whole number from 1, or None, not {times!r}")


def check_seconds(seconds: object) -> None:
    if not isinstance(seconds, int | float) or not 0 < seconds <= SECONDS_MAX:
        raise ConfigError(f"seconds must be above 0 and at most {SECONDS_MAX}, not {seconds!r}")


def _named(kind: str, name: str, known: Mapping[str, T], example: str) -> T:
    spellings = {_plain(one): one for one in known}
    if _plain(name) in spellings:
        return known[spellings[_plain(name)]]
    close = [spellings[one] for one in difflib.get_close_matches(_plain(name), spellings, n=2)]
    hint = f"did you mean {' or '.join(close)}?" if close else f"use Kafka's name, like {example}"
    raise ConfigError(f"brokers have no {kind} {name!r}; {hint}")


def _plain(name: str) -> str:
    return name.replace("_", "").lower()
