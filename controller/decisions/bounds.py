"""The size limits of a command.

Every controller computes the records and the result of a committed command by itself. The records
are sent to every broker, and the result to the broker that sent the command. These limits keep both
below the size limit of one message (tests/unit/controller/test_bounds.py).

`check_bounds` in commands.py applies the limits of a command. The broker calls it before it sends a
command, and the controller before it proposes one. The limits are not checked when a committed
command is applied. The metadata log may contain larger commands from the first release, and
replaying them must give the same result as in that release (metadata/rules.py).

| what | limit | code |
|---|---|---|
| topics, partitions, entities, features, settings in a command | 10,000 each | POLICY_VIOLATION |
| one value of a setting | 32,767 characters | INVALID_CONFIG |
| the name of a resource that has settings | 32,767 bytes | INVALID_REQUEST |
| a delegation token: its principals | 4 KiB | POLICY_VIOLATION |
| a mirror link, the state of a mirrored topic | 512 KiB | POLICY_VIOLATION |
| a registration: addresses, rack, log directories | 1 MiB | INVALID_REGISTRATION |
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sized
from typing import Any, Final

from controller.generated import metadata_pb2 as pb
from ottla.core.configs.config_spec import length_fault
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

ITEMS_PER_COMMAND_MAX: Final = 10_000
"""Kafka's limit for the records of one request."""
RESOURCE_NAME_BYTES_MAX: Final = 32_767
"""The longest name of a resource, in UTF-8 bytes. Kafka's protocol cannot transfer longer names."""
TOKEN_COMMAND_BYTES_MAX: Final = 4096
"""The largest command that creates a delegation token. Every node stores all tokens."""
REGISTRATION_BYTES_MAX: Final = 1 << 20


def make_count_check(items: str, called: str = "") -> Callable[[Any], None]:
    """Return a function that checks the length of a command's repeated field `items`.

    `called` is the word for the items in the error message, if it differs from the field's name.
    """
    return lambda command: check_item_count(getattr(command, items), called or items)


def check_new_topics(command: pb.CreateTopics) -> None:
    check_item_count(command.topics, "topics")
    # `paced` lets a long loop pause, so that other tasks can run.
    for topic in paced(command.topics):
        check_config_sizes(topic.configs)


def check_restored_topics(command: pb.RestoreTopics) -> None:
    check_new_topics(command.creation)


def check_quota_counts(command: pb.AlterQuotas) -> None:
    check_item_count(command.entities, "entities")
    for entity in command.entities:
        check_item_count(entity.changes, "quotas")


def check_config_sizes(configs: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG for a value that is too long, or POLICY_VIOLATION for too many
    settings.
    """
    check_item_count(configs, "settings")
    for name, value in configs.items():
        fault = length_fault(name, value)
        if fault is not None:
            raise ProtocolError(ErrorCode.INVALID_CONFIG, fault)


def check_configs(command: pb.AlterConfigs) -> None:
    name_bytes = len(command.resource_name.encode())
    if name_bytes > RESOURCE_NAME_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"the name of a {command.resource_type} has {name_bytes} bytes; at most "
            f"{RESOURCE_NAME_BYTES_MAX} are allowed",
        )
    check_item_count(command.changes, "settings")
    check_config_sizes({change.key: change.value for change in command.changes})


def check_item_count(items: Sized, kind: str) -> None:
    """Raise POLICY_VIOLATION for more items than one command may contain."""
    if len(items) > ITEMS_PER_COMMAND_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"the request names {len(items)} {kind}; at most {ITEMS_PER_COMMAND_MAX} are allowed: "
            "divide it",
        )


def check_token_command_size(command: pb.CreateDelegationToken) -> None:
    size = command.ByteSize()
    if size > TOKEN_COMMAND_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.POLICY_VIOLATION,
            f"the owner, the groups and the renewers of the delegation token have {size} bytes; "
            f"at most {TOKEN_COMMAND_BYTES_MAX} are allowed: name fewer renewers",
        )


def check_registration_size(command: pb.RegisterBroker) -> None:
    size = command.ByteSize()
    if size > REGISTRATION_BYTES_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REGISTRATION,
            f"the registration of broker {command.broker_id} has {size} bytes; at most "
            f"{REGISTRATION_BYTES_MAX} are allowed: shorten broker.rack and the listeners",
        )
