"""The clusters of one pytest process, and what happens to them around each test.

The order for a test is:

1. End the previous test, and apply the marker.
2. Set up the fixtures that several tests share. Their records are never deleted.
3. Begin the test: the helpers see the records from here on.
4. Set up the test's own fixtures, and call it.
"""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from ottla.core.errors import OttlaError
from ottla.pytest_plugin import settings, sharing
from ottla.testing import Cluster
from ottla.testing.redirection import redirect_apps
from ottla.tools.local.secure_files import PASSWORD_FILE


class Clusters:
    """A plugin that is registered only in runs that need a cluster."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._run = contextlib.ExitStack()
        config.add_cleanup(self._run.close)
        self._redirection = self._run.enter_context(contextlib.ExitStack())
        self._environment = self._run.enter_context(pytest.MonkeyPatch.context())
        self._socket_path = os.environ.pop(sharing.SOCKET_VARIABLE, None)
        self._has_fixed_port = bool(config.getini("ottla_port") or config.getini("ottla_http_port"))
        self._is_announced = self._has_fixed_port or bool(config.getini("ottla_env"))
        """Whether the project's code knows the main cluster's address without a fixture."""
        self._main: Cluster | None = None
        self._second: Cluster | None = None
        """For `ottla_clean_cluster`, because tests may rely on what others left in the main one."""
        self._variables: dict[str, str] = {}
        self._item: pytest.Item | None = None
        self._has_begun = False
        self._needs_reset = False
        self._kept: dict[str, str] = {}
        """What to print about each cluster that stays, by its folder."""

    def prepare(self) -> None:
        """Start the main cluster before the project is imported, if the project looks for it."""
        if self._main is not None or not self._is_announced:
            return
        try:
            if settings.variable_templates(self._config):
                settings.check_early_plugins(self._config)
            self._run.enter_context(redirect_apps(self.main()))
            self._set_variables(self.main(), self._environment)
        except OttlaError as error:
            self._run.close()
            raise pytest.UsageError(str(error)) from None

    def main(self) -> Cluster:
        if self._main is None:
            if self._socket_path is None:
                cluster = settings.new_cluster(self._config, has_fixed_ports=True)
            else:
                cluster = sharing.SharedCluster(self._socket_path)
            self._main = self._run.enter_context(cluster)
            if self._cluster_of_test() is cluster:
                self._redirect_apps(cluster)
            cluster.end_test()
            if self._has_begun:
                cluster.begin_test()
        return self._main

    @contextlib.contextmanager
    def clean(self) -> Iterator[Cluster]:
        """The cluster that has been reset for the present test."""
        cluster = self._cluster_to_reset()
        if not self._wants_clean_cluster:  # the test has called getfixturevalue
            self._reset(cluster)
            self._redirect_apps(cluster)
            cluster.begin_test()
        with pytest.MonkeyPatch.context() as environment:
            self._set_variables(cluster, environment)
            yield cluster

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self) -> None:
        if self._config.getini("ottla_shared"):
            path = self._run.enter_context(sharing.serving(self.main))
            self._environment.setenv(sharing.SOCKET_VARIABLE, path)
        elif self._has_fixed_port:
            raise pytest.UsageError(
                "the workers of pytest-xdist cannot each have a cluster on one fixed port; set "
                "ottla_shared = true, or pass the address with ottla_env instead"
            )

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._item, self._has_begun = item, False
        self._check_variables()
        try:
            self._end_previous_test()
            self._prepare_test(item)
            self._redirect_apps(self._cluster_of_test())
        except OttlaError as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None

    @pytest.hookimpl(tryfirst=True)
    def pytest_fixture_setup(self, request: pytest.FixtureRequest) -> None:
        if request.scope == "function":
            self._begin_test()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self) -> None:
        self._check_variables_in_test()
        self._begin_test()

    @pytest.hookimpl(trylast=True, specname="pytest_runtest_call")
    def pytest_runtest_call_has_passed(self) -> None:
        self._check_variables_in_test()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any, None]:
        report = (yield).get_result()
        self._item = item
        if not report.failed or (cluster := self._cluster_of_test()) is None:
            return
        with contextlib.suppress(OttlaError, OSError):  # it must not hide the failure
            report.sections.append(("Ottla", cluster.report()))
            if self._config.option.ottla_keep:
                # pytest-xdist passes the attribute on to the main process.
                report.ottla_kept = {str(cluster.directory): _describe_kept(cluster, item)}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._kept |= getattr(report, "ottla_kept", {})

    @pytest.hookimpl(trylast=True)  # after the last fixtures have ended
    def pytest_sessionfinish(self) -> None:
        for cluster in self._open_clusters():
            is_own = not isinstance(cluster, sharing.SharedCluster)
            if is_own and str(cluster.directory) in self._kept:
                cluster.detach()

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        for text in self._kept.values():
            terminalreporter.section("Ottla")
            terminalreporter.write_line(text)

    @property
    def _fixture_names(self) -> list[str]:
        return getattr(self._item, "fixturenames", [])

    @property
    def _wants_clean_cluster(self) -> bool:
        return "ottla_clean_cluster" in self._fixture_names

    def _cluster_of_test(self) -> Cluster | None:
        cluster = None
        if self._wants_clean_cluster:
            cluster = self._second or self._main
        elif self._is_announced or {"ottla_cluster", "ottla_topic"} & set(self._fixture_names):
            cluster = self._main
        return cluster if cluster in self._open_clusters() else None

    def _redirect_apps(self, cluster: Cluster | None) -> None:
        """The previous test's redirection ends last, so that no thread sends in between."""
        with self._redirection.pop_all():
            if cluster is not None:
                self._redirection.enter_context(redirect_apps(cluster))

    def _cluster_to_reset(self) -> Cluster:
        if self._is_announced and self._socket_path is None:
            return self.main()  # modules keep the address that they have read at import
        if self._second is None:
            cluster = settings.new_cluster(self._config, has_fixed_ports=False)
            self._second = self._run.enter_context(cluster)
        return self._second

    def _open_clusters(self) -> list[Cluster]:
        return [one for one in (self._main, self._second) if one and one._local is not None]

    def _check_variables(self) -> None:
        changed = [name for name, ours in self._variables.items() if os.environ.get(name) != ours]
        if changed:
            pytest.fail(
                f"{', '.join(changed)} of ottla_env has been overwritten, so this test could reach "
                "a real cluster; look for load_dotenv(override=True), an assignment, or the "
                "settings of pytest-env. To change it for one test, use the fixture monkeypatch",
                pytrace=False,
            )

    def _check_variables_in_test(self) -> None:
        """A fixture or the test itself may be the first to import the project."""
        if "monkeypatch" not in self._fixture_names:
            self._check_variables()

    def _end_previous_test(self) -> None:
        if self._main is None or self._main not in self._open_clusters():
            return
        if self._needs_reset and not self._wants_clean_cluster:
            self._reset(self._main)  # the previous test may have left faults
            self._needs_reset = False
        if self._needs_reset or not self._config.getini("ottla_clean_up"):
            self._main.end_test(clean_up=False)
        elif self._is_announced:
            self._main.end_test(clean_up=True)
        else:
            self._main.end_test()

    def _prepare_test(self, item: pytest.Item) -> None:
        marked = settings.marked_settings(item)
        if self._wants_clean_cluster:
            cluster = self._cluster_to_reset()
            self._reset(cluster)
            cluster.configure(marked)
            if cluster is self._main:
                return
            marked = {}
        if marked or self._main in self._open_clusters():
            self.main().configure(marked)

    def _reset(self, cluster: Cluster) -> None:
        # The serializers that the project has created at import remember their schemas' ids.
        cluster.reset(keep_topics=["_schemas"] if cluster is self._main else [])
        cluster.end_test(clean_up=False)
        self._needs_reset = cluster is self._main

    def _begin_test(self) -> None:
        if self._has_begun:
            return
        self._has_begun = True
        for cluster in self._open_clusters():
            if cluster is self._main or self._wants_clean_cluster:
                cluster.begin_test()

    def _set_variables(self, cluster: Cluster, environment: pytest.MonkeyPatch) -> None:
        templates = settings.variable_templates(self._config)
        values = {name: settings.fill_in(text, cluster) for name, text in templates.items()}
        for name, value in values.items():
            environment.setenv(name, value)
        # `redirect_apps` sets Ottla's own variables for each test.
        watched = {name: value for name, value in values.items() if not name.startswith("OTTLA_")}
        environment.setattr(self, "_variables", watched)


def _describe_kept(cluster: Cluster, item: pytest.Item) -> str:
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
