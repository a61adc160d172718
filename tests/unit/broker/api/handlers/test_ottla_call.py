"""The request OttlaCall: its announcement, its declared rights and its audit entries."""

import asyncio
import json
import threading

import pytest

from broker.api.audit.changes import CHANGE_SPECS, changed_resources
from broker.api.handlers import ottla_call
from broker.api.handlers.calls import serving
from broker.api.network.needs import RequiredConfirmation, need_of
from broker.api.security.access import CLUSTER_NAME, Operation
from broker.http.site.read_only import is_read_only_request
from ottla.core.errors import ErrorCode
from ottla.core.text.typed_json import encode_without_defaults
from ottla.protocol.api import ApiKey
from ottla.protocol.calls import table
from ottla.protocol.calls.call import PROBE, SOFTWARE_NAME, CallPendingError
from ottla.protocol.calls.mirror import LinkRequest, SourceSecurity
from ottla.protocol.calls.user import NewPassword, PasswordChange
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from ottla.protocol.messages.ottla_call_response import OttlaCallResponse
from storage.process import interpreter
from tests.support.broker.authorizer import Refusing
from tests.support.broker.dispatched import ask

KEY = ApiKey.OTTLA_CALL
REFUSED = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
each_call = pytest.mark.parametrize("call", table.CALLS.values(), ids=list(table.CALLS))


def send(broker, name, arguments=b"{}", validate_only=False):
    request = OttlaCallRequest(name, validate_only, arguments)
    return asyncio.run(ottla_call.handle(broker.services, broker.context(KEY, 0), request))


def serve_all_with(monkeypatch, handle):
    monkeypatch.setattr(serving, "handler_of", lambda call: serving.CallHandler(call, handle))


def audit_entries(call, arguments, code=0):
    request = OttlaCallRequest(call.name, False, encode_without_defaults(arguments).encode())
    return [*changed_resources(CHANGE_SPECS[KEY], request, OttlaCallResponse(error_code=code), 0)]


@pytest.mark.parametrize("software", ["apache-kafka-java", "ottla-python", SOFTWARE_NAME])
def test_only_a_client_that_asks_sees_the_key(fake_broker, software):
    response = ask(fake_broker.services, ApiKey.API_VERSIONS, 3, ApiVersionsRequest(software, "1"))
    assert (KEY in [api.api_key for api in response.api_keys]) is (software == SOFTWARE_NAME)


@each_call
def test_every_call_has_a_handler(call):
    assert serving.handler_of(call).call is call


def test_only_the_first_call_imports_its_modules_and_does_so_in_a_thread(fake_broker, monkeypatch):
    imports = []

    def note_import(name):
        imports.append((name, threading.current_thread() is threading.main_thread()))

    monkeypatch.setattr(interpreter, "_imported_modules", set())
    monkeypatch.setattr(interpreter, "import_module", note_import)
    for _ in range(2):
        send(fake_broker, table.CLIENTS_BUSIEST.name)
    assert imports == [(serving.__name__, False), ("broker.api.handlers.calls.clients", False)]


@each_call
@pytest.mark.parametrize("validate_only", [False, True])
def test_a_handler_runs_only_with_the_declared_right(fake_broker, monkeypatch, call, validate_only):
    async def handle(context, arguments):
        return isinstance(arguments, call.arguments) and context.validate_only is validate_only

    serve_all_with(monkeypatch, handle)
    for missing in (Operation.ALTER, Operation.DESCRIBE):
        fake_broker.services.authorizer = Refusing((missing, CLUSTER_NAME))
        response = send(fake_broker, call.name, validate_only=validate_only)
        is_refused = missing is call.right_for(validate_only=validate_only)
        expected = (REFUSED, b"") if is_refused else (0, b"true")
        assert (response.error_code, response.result) == expected


def test_every_change_but_that_of_ones_own_password_needs_alter():
    calls = table.CALLS.values()
    others = [call for call in calls if call.changes and call.right is not Operation.ALTER]
    assert others == [table.USER_CHANGE_PASSWORD, table.USER_ROTATE_PASSWORD]


def test_the_password_and_the_groups_of_another_user_need_rights(fake_broker):
    fake_broker.services.authorizer = Refusing(CLUSTER_NAME)
    assert send(fake_broker, "/user/change-password", b'{"name": "bo"}').error_code == REFUSED
    assert send(fake_broker, "/user/describe", b'{"names": ["bo"]}').error_code == REFUSED


@pytest.mark.parametrize("text", [b"", b"[]", b"\xff", b'{"topic": 5}', b" " * 40_000 + b"{}"])
def test_invalid_arguments_are_refused(fake_broker, text):
    response = send(fake_broker, "/scrub/status", text)
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert "the arguments of 'status' are invalid" in response.error_message


def test_fields_report_an_unknown_and_a_pending_call(fake_broker, monkeypatch):
    async def handle(context, arguments):
        raise CallPendingError("any text")

    serve_all_with(monkeypatch, handle)
    unknown, pending = send(fake_broker, "/mirror/new"), send(fake_broker, "/mirror/verify")
    assert (unknown.is_unknown, unknown.is_pending) == (True, False)
    assert (pending.is_unknown, pending.is_pending) == (False, True)


@each_call
def test_the_audit_log_has_changes_and_refusals(call):
    assert len(audit_entries(call, call.arguments())) == call.changes
    (refusal,) = audit_entries(call, call.arguments(), REFUSED)
    assert (refusal.resource_type, refusal.error) == (call.family.upper(), REFUSED)


def test_the_audit_log_names_the_user_and_hides_secrets():
    change = PasswordChange("ann", "hunter2", (NewPassword("SCRAM-SHA-256", "hunter2"),))
    (entry,) = audit_entries(table.USER_CHANGE_PASSWORD, change)
    assert (entry.resource_type, entry.name, entry.operation) == ("USER", "ann", "ALTER")
    assert "hunter2" not in json.dumps(entry.change)
    link = LinkRequest(name="east", security=SourceSecurity(secret="hunter2"), secret="hunter2")
    for call in (table.MIRROR_CREATE, table.MIRROR_UPDATE, table.MIRROR_UPDATE_LOGIN):
        (entry,) = audit_entries(call, link)
        assert "east" in entry.change["arguments"]
        assert "hunter2" not in json.dumps(entry.change)


def test_an_isolated_broker_serves_the_probe_and_the_call_that_ends_its_isolation():
    names = (PROBE, "/confirmation/serve-reads", "/deleted/list", "/moves/reassign")
    needs = [need_of(KEY, 0, OttlaCallRequest(name), None) for name in names]
    assert needs == [
        RequiredConfirmation.NOTHING,
        RequiredConfirmation.NOTHING,
        RequiredConfirmation.METADATA,
        RequiredConfirmation.COMMAND,
    ]


def test_a_read_only_console_sends_only_the_probe_and_reports():
    def is_allowed(name):
        header = KEY.to_bytes(2) + b"\0\0\0\0\0\1\0\2id\0"
        return is_read_only_request(header + OttlaCallRequest(name, True, b"{}").encode(0))

    assert all(map(is_allowed, (PROBE, "/mirror/status", "/deleted/list")))
    assert not any(map(is_allowed, ("/mirror/verify", "/mirror/create", "/user/alter", "/a/b")))
