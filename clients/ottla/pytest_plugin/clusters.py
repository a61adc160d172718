"""Starts the test clusters of one pytest process, and prepares them for each test.

The *main cluster* is the one that the fixture `ottla_cluster` returns. The *clean cluster* is the
one that `ottla_clean_cluster` resets before each test. The *project* is the code under test. A
*redirection* makes the project's `ottla.App` objects connect to a test cluster.

Four things happen for each test. First, the previous test is ended, and the broker settings of the
`ottla` marker are applied. Second, pytest sets up the fixtures that several tests share. Records
that these fixtures write are never deleted. Third, the test begins: helpers such as
`wait_for_record` return only the records written after this point. Fourth, pytest sets up the
test's own fixtures and calls the test.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import warnings
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from ottla.core.errors import OttlaError
from ottla.pytest_plugin import settings, sharing
from ottla.pytest_plugin.variables import Variables
from ottla.testing import Cluster
from ottla.testing.redirection import redirect_apps
from ottla.tools.local.secure_files import PASSWORD_FILE


class Clusters:
    """A plugin that is registered only in runs that need a cluster."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._run_cleanup = contextlib.ExitStack()
        config.add_cleanup(self._run_cleanup.close)
        self._redirection = self._run_cleanup.enter_context(contextlib.ExitStack())
        self._environment = self._run_cleanup.enter_context(pytest.MonkeyPatch.context())
        self._socket_path = os.environ.pop(sharing.SOCKET_VARIABLE, None)
        self._has_fixed_port = bool(config.getini("ottla_port") or config.getini("ottla_http_port"))
        self._is_address_published = self._has_fixed_port or bool(config.getini("ottla_env"))
        """Whether the project's code knows the main cluster's address without a fixture."""
        self._main: Cluster | None = None
        self._clean_cluster: Cluster | None = None
        """A separate cluster for `ottla_clean_cluster`, since tests may rely on what other tests
        left in the main cluster.
        """
        self._variables = Variables()
        self._item: pytest.Item | None = None
        self._has_test_begun = False
        self._may_have_written = True
        """Whether a fixture may have written records.

        This is False if no fixture has run since the end of the previous test.
        """
        self._needs_reset = False
        self._kept_cluster_texts: dict[str, str] = {}
        """The text to print about each cluster that keeps running, by the cluster's folder."""

    def prepare(self) -> None:
        """Start the main cluster before the project is imported, if the project finds the cluster
        through `ottla_env` or a fixed port.
        """
        if self._main is not None or not self._is_address_published:
            return
        try:
            if settings.variable_templates(self._config):
                settings.check_early_plugins(self._config)
            self._run_cleanup.enter_context(redirect_apps(self.main()))
            self._set_variables(self.main(), self._environment)
        except OttlaError as error:
            self._run_cleanup.close()
            raise pytest.UsageError(str(error)) from None

    def main(self) -> Cluster:
        """Return the main cluster, and start it at the first call."""
        if self._main is None:
            # Only a worker of pytest-xdist with `ottla_shared` has a socket path.
            if self._socket_path is None:
                cluster = settings.new_cluster(self._config, has_fixed_ports=True)
            else:
                cluster = sharing.SharedCluster(self._socket_path)
            self._main = self._run_cleanup.enter_context(cluster)
            if self._cluster_of_test() is cluster:
                self._redirect_apps(cluster)
            cluster.end_test()
            if self._has_test_begun:
                cluster.begin_test()
        return self._main

    @contextlib.contextmanager
    def clean(self) -> Iterator[Cluster]:
        """Yield the cluster that has been reset for the current test."""
        cluster = self._cluster_to_reset()
        if not self._wants_clean_cluster:  # the test requested the fixture with getfixturevalue
            self._reset(cluster)
            self._redirect_apps(cluster)
            cluster.begin_test()
        with pytest.MonkeyPatch.context() as environment:
            self._set_variables(cluster, environment)
            yield cluster

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self) -> None:
        if self._config.getini("ottla_shared"):
            path = self._run_cleanup.enter_context(sharing.serving(self.main))
            self._environment.setenv(sharing.SOCKET_VARIABLE, path)
        elif self._has_fixed_port:
            raise pytest.UsageError(
                "the workers of pytest-xdist cannot each have a cluster on one fixed port; set "
                "ottla_shared = true, or pass the address with ottla_env instead"
            )

    @pytest.hookimpl(tryfirst=True, specname="pytest_runtest_setup")
    def pytest_runtest_setup_begins(self, item: pytest.Item) -> None:
        """End the previous test.

        This hook runs before other plugins forbid sockets, because ending a test may start a node,
        which needs sockets.
        """
        was_skipped = not self._has_test_begun
        self._item, self._has_test_begun, self._may_have_written = item, False, True
        with self._handling_cluster_errors():
            self._end_previous_test()
            self._may_have_written = self._wants_cluster or was_skipped
            if self._main in self._open_clusters() and not item.get_closest_marker("ottla"):
                self.main().configure({})

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._variables.restore_removed()
        self._variables.check()
        try:
            self._prepare_test(item)
            # A test that uses none of the fixtures needs only the redirection that `prepare` has
            # set up for the whole run.
            self._redirect_apps(self._cluster_of_test() if self._wants_cluster else None)
        except OttlaError as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: Any, request: pytest.FixtureRequest
    ) -> Iterator[None]:
        with self._variables.watching(fixturedef, request):
            yield

    @pytest.hookimpl(tryfirst=True, specname="pytest_fixture_setup")
    def pytest_fixture_setup_begins(self, request: pytest.FixtureRequest) -> None:
        if request.scope == "function":
            self._begin_test()
        else:
            self._may_have_written = True

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self) -> None:
        self._variables.check()  # a fixture may be the first to import the project
        self._begin_test()

    @pytest.hookimpl(trylast=True, specname="pytest_runtest_call")
    def pytest_runtest_call_has_passed(self) -> None:
        self._variables.check()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any]:
        outcome = yield
        self._item = item
        if outcome.excinfo is not None or not (report := outcome.get_result()).failed:
            return
        if (cluster := self._cluster_of_test()) is None:
            return
        # The test's monkeypatches are still active, so any call here may raise any exception,
        # including those of `pytest.fail` and `pytest.skip`.
        try:
            if self._config.option.ottla_keep:
                # pytest-xdist passes the attribute on to the main process.
                report.ottla_kept = {str(cluster.directory): _describe_kept_cluster(cluster, item)}
            text = cluster.report()
        except (Exception, pytest.fail.Exception, pytest.skip.Exception) as error:
            text = f"The cluster cannot report: {error!r}"
        report.sections.append(("Ottla", text))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._kept_cluster_texts |= getattr(report, "ottla_kept", {})

    @pytest.hookimpl(trylast=True)  # after the last fixtures have ended
    def pytest_sessionfinish(self) -> None:
        for cluster in self._open_clusters():
            is_own = not isinstance(cluster, sharing.SharedCluster)
            if is_own and str(cluster.directory) in self._kept_cluster_texts:
                cluster.detach()

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        for text in self._kept_cluster_texts.values():
            terminalreporter.section("Ottla")
            terminalreporter.write_line(text)

    @property
    def _fixture_names(self) -> list[str]:
        return getattr(self._item, "fixturenames", [])

    @property
    def _wants_clean_cluster(self) -> bool:
        return "ottla_clean_cluster" in self._fixture_names

    @property
    def _wants_cluster(self) -> bool:
        names = {"ottla_cluster", "ottla_clean_cluster", "ottla_topic"}
        return not names.isdisjoint(self._fixture_names)

    def _cluster_of_test(self) -> Cluster | None:
        """Return the open cluster that the current test uses, or None."""
        cluster = None
        if self._wants_clean_cluster:
            cluster = self._clean_cluster or self._main
        elif self._is_address_published or self._wants_cluster:
            cluster = self._main
        return cluster if cluster in self._open_clusters() else None

    def _redirect_apps(self, cluster: Cluster | None) -> None:
        """Redirect apps to `cluster`, or end the redirection if `cluster` is None.

        The new redirection begins before the previous one ends. Otherwise a background thread could
        send to another cluster in the gap.
        """
        with self._redirection.pop_all():
            if cluster is not None:
                self._redirection.enter_context(redirect_apps(cluster))

    def _cluster_to_reset(self) -> Cluster:
        if self._is_address_published and self._socket_path is None:
            return self.main()  # modules keep the address that they have read at import
        if self._clean_cluster is None:
            cluster = settings.new_cluster(self._config, has_fixed_ports=False)
            self._clean_cluster = self._run_cleanup.enter_context(cluster)
        return self._clean_cluster

    def _open_clusters(self) -> list[Cluster]:
        """Return the clusters that have been started and are not closed yet."""
        return [
            cluster
            for cluster in (self._main, self._clean_cluster)
            if cluster and cluster._local is not None
        ]

    def _add_summary_warning(self, text: str) -> None:
        """Add a line to pytest's summary. Unlike `warnings.warn`, this cannot fail a test."""
        message = warnings.WarningMessage(UserWarning(text), UserWarning, __file__, 0)
        arguments = {"warning_message": message, "when": "runtest", "nodeid": "", "location": None}
        self._config.hook.pytest_warning_recorded.call_historic(kwargs=arguments)

    @contextlib.contextmanager
    def _handling_cluster_errors(self) -> Iterator[None]:
        """Handle errors of the cluster in this block.

        An error fails only a test that uses one of the fixtures, and is otherwise a warning.
        """
        try:
            yield
        except Exception as error:
            if not self._wants_cluster:
                self._add_summary_warning(f"Ottla's cluster was not prepared for a test: {error}")
            elif isinstance(error, OttlaError):
                raise pytest.fail.Exception(str(error), pytrace=False) from None
            else:
                raise

    def _end_previous_test(self) -> None:
        if self._main is None or self._main not in self._open_clusters():
            return
        # `_needs_reset` means that an earlier test has used the main cluster as its clean cluster.
        if self._needs_reset and not self._wants_clean_cluster:
            self._reset(self._main)  # the previous test may have left faults
            self._needs_reset = False
        if self._needs_reset or not self._config.getini("ottla_clean_up"):
            self._main.end_test(clean_up=False)
        elif self._is_address_published:
            self._main.end_test(clean_up=True)
        else:
            self._main.end_test()

    def _prepare_test(self, item: pytest.Item) -> None:
        """Reset the clean cluster if the test wants it, and apply the marker's broker settings."""
        marker_settings = settings.marked_settings(item)
        if self._wants_clean_cluster:
            cluster = self._cluster_to_reset()
            self._reset(cluster)
            cluster.configure(marker_settings)
            if cluster is self._main:
                return
            marker_settings = {}
        if marker_settings or (self._wants_cluster and self._main in self._open_clusters()):
            self.main().configure(marker_settings)

    def _reset(self, cluster: Cluster) -> None:
        # Serializers that the project created at import cache the ids of their schemas. The main
        # cluster therefore keeps the topic that stores the schemas.
        cluster.reset(keep_topics=["_schemas"] if cluster is self._main else [])
        cluster.end_test(clean_up=False)
        self._needs_reset = cluster is self._main

    def _begin_test(self) -> None:
        if self._has_test_begun:
            return
        self._has_test_begun = True
        for cluster in self._open_clusters():
            if cluster is self._main or self._wants_clean_cluster:
                with self._handling_cluster_errors():
                    if self._may_have_written:
                        cluster.begin_test()
                    else:
                        cluster._begin_test_without_query()

    def _set_variables(self, cluster: Cluster, environment: pytest.MonkeyPatch) -> None:
        templates = settings.variable_templates(self._config)
        values = {name: settings.fill_in(text, cluster) for name, text in templates.items()}
        self._variables.assign(values, environment)


def _describe_kept_cluster(cluster: Cluster, item: pytest.Item) -> str:
    data = f"--data {shlex.quote(str(cluster.directory))}"
    console = f"http://{cluster.http_address(1)}/console/"
    if cluster.security is not None:
        console += f" as {cluster.security.user}; see {cluster.directory / PASSWORD_FILE}"
    return (
        f"The cluster of {item.nodeid} keeps running.\n"
        f"console:   {console}\n"
        f"bootstrap: {cluster.bootstrap}\n"
        f"remove it: ottla down --delete {data}"
    )
