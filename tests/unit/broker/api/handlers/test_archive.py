"""Calls to the archive: their rights, their arguments, and their entries in the audit log."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from broker.api.audit.changes import CHANGE_SPECS, changed_resources
from broker.api.handlers import incremental_alter_configs
from broker.api.security.access import CLUSTER_NAME, Operation
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.backup import Action
from ottla.protocol.extensions.archive_names import ARCHIVE, ARGUMENTS
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from tests.support.archive.fake_archive import FakeArchive
from tests.support.broker.authorizer import Refusing
from tests.support.broker.fake_broker import FakeBroker

KEY = ApiKey.INCREMENTAL_ALTER_CONFIGS
READS = (Action.STATUS, Action.PROGRESS, Action.LIST)
CHANGING = [action for action in Action if action not in READS]


@pytest.fixture
def archive(fake_broker: FakeBroker) -> FakeArchive:
    archive = FakeArchive(fake_broker.services)
    archive.add_point("kept")
    archive.restored("old")
    return archive


def request_of(action: str, text: str | None, is_trial: bool = False) -> Any:
    resource = AlterConfigsResource(4, ARCHIVE + action, [AlterableConfig(ARGUMENTS, 0, text)])
    return IncrementalAlterConfigsRequest([resource], is_trial)


def send(fake_broker: FakeBroker, request: Any) -> Any:
    return asyncio.run(
        incremental_alter_configs.handle(fake_broker.services, fake_broker.context(KEY, 1), request)
    )


def call(fake_broker: FakeBroker, action: str, is_trial: bool = False, **arguments: Any) -> int:
    if action in (Action.CREATE, Action.FORGET):
        arguments["point_name"] = "new" if action == Action.CREATE else "kept"
    request = request_of(action, json.dumps(arguments), is_trial)
    return int(send(fake_broker, request).responses[0].error_code)


@pytest.mark.parametrize("action", Action)
def test_reading_needs_describe_on_the_cluster_and_changing_needs_alter(
    fake_broker: FakeBroker, archive: FakeArchive, action: Action
) -> None:
    needed = Operation.DESCRIBE if action in READS else Operation.ALTER
    fake_broker.services.authorizer = Refusing((needed, CLUSTER_NAME))
    for is_trial in (False, True):
        assert call(fake_broker, action, is_trial) == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert archive.changes == []
    fake_broker.services.authorizer = Refusing(
        *((o, CLUSTER_NAME) for o in Operation if o != needed)
    )
    assert call(fake_broker, action) == 0
    assert len(archive.changes) == (action not in READS)


@pytest.mark.parametrize(
    ("refused", "new_name", "is_allowed"),
    [
        ((Operation.READ, "secret"), "mine", False),
        ((Operation.READ, "secret"), None, True),
        ((Operation.CREATE, "mine"), "mine", False),
        ((Operation.CREATE, "secret"), None, False),
        ((Operation.CREATE, "secret"), "mine", True),
    ],
)
def test_another_name_needs_the_right_to_read_the_former_one(
    fake_broker: FakeBroker,
    archive: FakeArchive,
    refused: Any,
    new_name: str | None,
    is_allowed: bool,
) -> None:
    fake_broker.services.authorizer = Refusing(refused, (Operation.CREATE, CLUSTER_NAME))
    code = call(fake_broker, Action.RESTORE, topic="secret", new_name=new_name)
    assert code == (0 if is_allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert len(archive.changes) == is_allowed


def test_the_principal_is_that_of_the_connection(
    fake_broker: FakeBroker, archive: FakeArchive
) -> None:
    call(fake_broker, Action.RESTORE, principal="User:admin")
    assert archive.requests[0].principal == "User:ANONYMOUS"


@pytest.mark.parametrize("action", CHANGING)
def test_a_call_that_the_audit_log_leaves_out_changes_nothing(
    fake_broker: FakeBroker, archive: FakeArchive, action: Action
) -> None:
    assert call(fake_broker, action, is_trial=True, is_dry_run=False) == 0
    assert archive.changes == []


def test_the_audit_log_has_the_action_and_its_arguments(
    fake_broker: FakeBroker, archive: FakeArchive
) -> None:
    request = request_of(Action.RESTORE, '{"topic": "orders"}')
    (entry,) = changed_resources(CHANGE_SPECS[KEY], request, send(fake_broker, request), 0)
    assert (entry.resource_type, entry.name, entry.error) == ("ARCHIVE", "/archive/restore", 0)
    assert entry.change["configs"][0]["value"] == '{"topic": "orders"}'


@pytest.mark.parametrize(
    "text",
    [
        None,
        "{",
        "[]",
        '{"topic": 5}',
        '{"timestamp_ms": true}',
        '{"is_download": null}',
        '{"topic": "\\ud800"}',
        "[" * 30_000,
        " " * 40_000 + "{}",
    ],
    ids=lambda text: repr(text)[:24],
)
def test_wrong_arguments_are_refused(
    fake_broker: FakeBroker, archive: FakeArchive, text: str | None
) -> None:
    (result,) = send(fake_broker, request_of(Action.RESTORE, text)).responses
    assert result.error_code == ErrorCode.INVALID_REQUEST
    assert archive.requests == []


def test_an_unknown_action_is_refused(fake_broker: FakeBroker, archive: FakeArchive) -> None:
    assert call(fake_broker, "erase") == ErrorCode.INVALID_REQUEST
