"""A reload that fails keeps the old settings, and is a warning until one succeeds."""

from broker.node.reloading import reload_settings
from broker.node.roles.parts import SharedNodeComponents
from ottla.core.errors import ConfigError
from tests.support.broker.node_settings import node_settings


def test_a_failed_reload_is_a_warning_that_quotes_no_setting():
    def read():
        raise ConfigError("cannot parse 'secret'")

    settings = node_settings()
    parts = SharedNodeComponents(settings)
    parts.reload(reload_settings(settings, read))
    (problem,) = parts.readiness.problems()
    assert (problem.is_warning, parts.settings) == (True, settings)
    assert "secret" not in str(problem)
    parts.reload(settings)
    assert not parts.readiness.problems()
