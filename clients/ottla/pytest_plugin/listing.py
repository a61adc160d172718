"""Replaces the cluster in a run that only lists tests or fixtures, as an editor does.

Such a run imports the project, which may need the variables of `ottla_env`. These environment
variables are set to a port on which nothing listens, so that an import cannot reach a real cluster.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from typing import Any, Final

import pytest

from ottla.core.errors import OttlaError
from ottla.pytest_plugin import settings
from ottla.testing.redirection import redirect_apps_nowhere
from ottla.tools.local.ports import free_ports

_ALWAYS_START_ADVICE: Final = (
    "Ottla starts no brokers for a run without tests. If your code connects when it is imported, "
    "set ottla_always_start = true in pytest's settings."
)


class Listing:
    """A plugin that is registered in place of `Clusters`."""

    def __init__(self, config: pytest.Config) -> None:
        run_cleanup = contextlib.ExitStack()
        config.add_cleanup(run_cleanup.close)
        try:
            templates = settings.variable_templates(config)
            if templates:
                settings.check_early_plugins(config)
            (port,) = free_ports(1)
        except OttlaError as error:
            raise pytest.UsageError(str(error)) from None
        run_cleanup.enter_context(redirect_apps_nowhere(f"127.0.0.1:{port}"))
        environment = run_cleanup.enter_context(pytest.MonkeyPatch.context())
        for name, template in templates.items():
            environment.setenv(name, settings.fill_in_unserved(template, port))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_make_collect_report(self) -> Generator[None, Any]:
        outcome = yield
        if outcome.excinfo is None and (report := outcome.get_result()).failed:
            report.sections.append(("Ottla", _ALWAYS_START_ADVICE))
