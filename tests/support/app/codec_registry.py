"""A schema registry for the tests of the codecs."""

import pytest

from ottla.app.codecs import SchemaPending
from tests.support.http.schema_registry import local_registry
from tests.support.waiting import attempts


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr("ottla.app.codecs.registry._RETRY_MS", 1)
    with local_registry() as server:
        monkeypatch.setenv("OTTLA_SCHEMA_REGISTRY", server.url)
        yield server


def settled(function, *arguments):
    """Return the function's result, once the registry has sent the schemas that it needs."""
    for _ in attempts("the schema", pause_seconds=0):
        try:
            result = function(*arguments)
            break
        except SchemaPending as pending:
            pending.wait_sync()
    return result
