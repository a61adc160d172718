"""The app: declares listeners, starts and stops them, and sends records.

A *listener* consumes topics and calls a user's function, the *handler*, for each record. An
*outbox* is a database table of events that a background *relay* publishes. A *runner* runs one
listener or relay. A *host* is whatever starts and stops the app: a process, an ``async with`` block
or a test. A *redirect* makes apps use a test's cluster instead of their regular one.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any, Final, Self

from ottla.app.admission import Admission
from ottla.app.connection import Connection
from ottla.app.database_connections import close_connections
from ottla.app.engine.group_runner import GroupRunner
from ottla.app.environment import check_can_listen, run_on
from ottla.app.error_texts import describe_exit
from ottla.app.interfaces import Runner, Services
from ottla.app.late_start import LateRunner, reach_cluster
from ottla.app.listener import Listener, consumed_dead_letter_topics
from ottla.app.log import LogFormat, LogLevel, set_up_log
from ottla.app.queues.runner import QueueRunner
from ottla.app.router import Router
from ottla.app.sending import Template
from ottla.app.serving.hosts import Block, Host, TestHost, block_host
from ottla.app.serving.pauses import Pauses, listeners_of
from ottla.app.serving.process import run_process
from ottla.app.serving.runners import Runners
from ottla.app.stalls import NeedsRestart
from ottla.app.start_offsets import StartOffsets
from ottla.app.telemetry import Metrics, configured_tracer
from ottla.app.topics import create_dead_letter_topic
from ottla.client.settings import redirects
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, OttlaError
lazy from ottla.app.testing.hosting import Hosting
lazy from ottla.testing import Cluster

logger = logging.getLogger("ottla.app")

_HANDLER_WAIT_AFTER_STOP_SECONDS: Final = 0.05
"""A handler that stops the app waits this long, so that its worker starts no further call."""
_LOGIN_CHECK_TIMEOUT_SECONDS: Final = 2.0
"""An app with only an outbox waits this long for the cluster, to report a wrong login at once."""
_CLUSTER_SWITCH_SECONDS: Final = 5.0
"""How long calls may take to finish when a running app moves to a test's cluster."""


class App(Router, Template):
    """Listeners and a producer for one cluster. Nothing connects before `start` or `send`.

    - `name`: the client id, and the group of the listeners.
    - `bootstrap`: ``host:port,…``. By default the app finds the cluster and the user as the command
      `ottla` does: `OTTLA_BOOTSTRAP` and its sibling variables, else the cluster of `ottla up`.
      During a test, the default is the test's cluster.
    - `config`: settings of librdkafka for all clients of the app.
    - `schema_registry`: its URL, or the settings of confluent-kafka's `SchemaRegistryClient`.
      By default `OTTLA_SCHEMA_REGISTRY`, else the registry of the cluster.
    - `lifespan`: as in FastAPI. It is entered before the first call, and left after the last.
    """

    def __init__(
        self,
        name: str,
        *,
        bootstrap: str | None = None,
        config: Mapping[str, Any] | None = None,
        schema_registry: str | Mapping[str, Any] | None = None,
        lifespan: Callable[[App], AbstractAsyncContextManager[object]] | None = None,
        dependencies: Sequence[Any] = (),
    ) -> None:
        if not name:
            raise ConfigError("an app needs a name, which is also the name of its group")
        Router.__init__(self, name, dependencies=dependencies)
        Template.__init__(self, name, bootstrap, config, schema_registry)
        self._metrics = Metrics(name)
        self.observers.append(self._metrics)
        self._lifespan = lifespan
        self._background_runners: dict[str, Callable[[Services], Runner]] = {}
        self._outbox_names: list[str] = []
        self._pauses = Pauses()
        self._has_run = False
        self._reset_run_state()
        # Have `_follow_redirect` called when a test's redirect begins or ends.
        redirects.watch(self)

    def _reset_run_state(self) -> None:
        # The user's lifespan context, while it is entered.
        """Set the state of an app that is not running."""
        self._resources: AsyncExitStack | None = None
        self._admissions: dict[Listener, Admission] = {}
        self._runners: Runners | None = None
        self._has_halted = False
        self._hosts: list[Host] = []
        """The hosts that run the app, oldest first.

        A host is a process, an ``async with`` block or a test. Only the first host exits the user's
        lifespan context. A test can add itself as a further host of an app that already runs.
        """
        self._context_hosts: list[Host | None] = []
        """The host of each open ``async with`` block, or None if the block has joined a test."""

    async def start(self, timeout: float = 10.0) -> None:
        """Start the listeners on the running loop. ``async with app:`` starts and stops them.

        Raises OttlaError if no broker responds within `timeout` seconds, or if a listener cannot
        run, or if the cluster refuses the relay of an outbox. An app with an outbox starts without
        a broker, and its listeners start once a broker responds.
        """
        check_can_listen()
        if self._is_already_started_by_test():
            return
        self._check_stopped("start it")
        try:
            await self._start(timeout)
        except BaseException:
            await self.stop(timeout)
            raise

    async def _start(self, timeout: float = 10.0) -> None:
        """Start the listeners and relays.

        The caller must call `stop` even after a failure, since some listeners may be running.
        """
        # `_linked` returns the connection settings and the shared producer, creating them if
        # needed.
        connection, sender = self._linked()
        self.tracer = self.tracer or configured_tracer(self.name)
        runners = self._runners = Runners()
        self._has_halted, self._has_run = False, True
        self._registry.forget()  # the cluster may have been replaced while the app did not run
        halt = partial(
            self._stop_after_system_exit, runners, self._hosts[-1] if self._hosts else Host()
        )
        services = Services(
            connection, sender, self._registry, self.observers, self.tracer, halt=halt
        )
        if (redirect := self._destination.redirect) is not None:
            offsets = await asyncio.to_thread(redirect.start_offsets)
            services = replace(services, start_offsets=StartOffsets(offsets))
        # Each listener gets an `Admission`, which blocks its calls during a pause or an outage.
        self._admissions = self._pauses.admit(self.listeners, self.observers)
        factories = [
            (
                f"listener {listener.name}",
                partial(_create_runner, listener, replace(services, admission=admission)),
            )
            for listener, admission in self._admissions.items()
        ]
        with runners.marking_handler_tasks():
            runners.listeners = [(name, create_runner()) for name, create_runner in factories]
            runners.others = [
                (name, create_runner(services))
                for name, create_runner in self._background_runners.items()
            ]
        if (unreachable_reason := await self._check_cluster(connection, timeout)) is None:
            # Fail early if the handlers need a schema registry that the cluster lacks.
            await asyncio.to_thread(self._registry.check_offered)
            # The listener that reads such a topic would create it with the default retention.
            for topic, source in consumed_dead_letter_topics(self.listeners).items():
                await asyncio.to_thread(create_dead_letter_topic, connection, topic, source)
        else:
            # No broker responds, so each listener keeps trying to start in the background.
            check_lock = asyncio.Lock()
            runners.listeners = [
                (name, LateRunner(create_runner, services, check_lock, unreachable_reason))
                for name, create_runner in factories
            ]
        if self._lifespan is not None and self._resources is None and not runners.is_stopping:
            resources = AsyncExitStack()
            await resources.enter_async_context(self._lifespan(self))
            self._resources = resources
        await runners.start()

    async def _check_cluster(self, connection: Connection, timeout: float) -> str | None:
        """Wait for a broker to respond, and return None if one does.

        If none does, an app with an outbox returns the reason, and any other app raises the error.
        """
        if self._background_runners and not self.listeners:
            timeout = min(timeout, _LOGIN_CHECK_TIMEOUT_SECONDS)
        try:
            await reach_cluster(connection, timeout)
        except OttlaError as error:
            if self._background_runners and not isinstance(error, ConfigError):
                logger.warning("%s starts, and its events wait in the outbox: %s", self.name, error)
                return str(error)
            if "-portal-" in threading.current_thread().name:  # anyio's thread for a TestClient
                error.add_note("In a test, enter app.on(cluster) before the TestClient.")
            raise
        return None

    async def stop(self, timeout: float = 20.0) -> bool:
        """Finish the calls in progress, commit, and disconnect. The app can start again.

        Calls that last over `timeout` seconds are cancelled, or abandoned on their threads. Their
        records, and those that wait for a retry, stay for the next member of the group.
        Return whether all calls ended and were committed.

        Any task may call it, and `run` then returns. Inside a handler it only begins the stop and
        returns False, since the stop waits for that handler.
        """
        runners = self._runners
        if runners is not None and runners.is_inside_handler:
            self._stop_from_handler(runners, timeout)
            await asyncio.sleep(_HANDLER_WAIT_AFTER_STOP_SECONDS)
            return False
        # Only the task that started the app may exit the lifespan context.
        is_owner = not self._hosts or self._hosts[0].task is asyncio.current_task()
        try:
            if runners is None:
                return True
            self._begin_stop(runners, timeout)
            return await runners.wait()
        except asyncio.CancelledError:
            if runners is not None and is_owner:
                await runners.abort()
            raise
        finally:
            if self._runners in (runners, None):  # otherwise the app was restarted meanwhile
                await self._close_connections(is_owner)

    def _begin_stop(self, runners: Runners, timeout: float) -> None:
        # The listeners notice the stop only some loop iterations later, so block new calls here.
        if runners is self._runners:
            for admission in self._admissions.values():
                admission.halt()
        if runners.begin_stop(timeout) and self._hosts:
            self._hosts[-1].on_stopping(timeout)

    def _stop_from_handler(self, runners: Runners, timeout: float) -> None:
        """Begin the stop without waiting. If there is no host, a new task completes the stop."""

        async def release() -> None:
            if self._runners is runners:
                await self.stop(timeout)

        self._begin_stop(runners, timeout)
        if not self._hosts:
            runners.spawn(release)

    def _stop_after_system_exit(self, runners: Runners, host: Host, error: SystemExit) -> None:
        """Stop the app because a handler called `sys.exit`, and then notify the host."""

        async def report() -> None:
            await (runners.wait() if self._hosts else self.stop())
            host.on_halted(error)

        if not (self._has_halted or runners.stopped.done()):
            self._has_halted, host.exit = True, error
            level = logging.ERROR if error.code else logging.INFO
            logger.log(level, "%s halts: a handler called %s", self.name, describe_exit(error))
            self._begin_stop(runners, host.stop_timeout)
            runners.spawn(report)

    async def _close_connections(self, is_owner: bool) -> None:
        """Close the connections after a stop. If `is_owner` is set, also exit the lifespan.

        `_unlink` closes the app's producers.
        """
        try:
            await close_connections()
            if is_owner:
                resources, self._resources, self._runners = self._resources, None, None
                if resources is not None:
                    await resources.aclose()
        finally:
            await asyncio.to_thread(self._unlink)

    def _register_host(self, host: Host) -> None:
        """Register a host, which then starts the app.

        The host must call `_unregister_host`, even after a failure.
        """
        host.task = asyncio.current_task()
        self._hosts.append(host)

    async def _unregister_host(self, host: Host) -> bool:
        """Remove a host, stop the app, and return whether the stop was clean."""
        host.on_left()
        if host in self._hosts:
            self._hosts.remove(host)
        return await self.stop(host.stop_timeout)

    def _follow_redirect(self) -> None:
        """Switch clusters after a test's redirect has begun or ended, if the app can switch."""
        # `link` is the pair of connection settings and producer, or None if the app is not
        # connected.
        runners, link, redirect = self._runners, self._link, redirects.current()
        if self._destination.is_explicit:
            self._destination.followed_redirect = redirect
        elif runners is None or link is None or runners.stopped.done() or runners.loop.is_closed():
            self._unlink()
        elif redirect is None:
            if self._destination.redirect is not None:
                logger.warning("%s stays on the cluster of a test until it stops", self.name)
        elif redirect.bootstrap != link[0].bootstrap:
            has_moved = run_on(runners.loop, partial(self._switch_to_test_cluster, runners))
            if not has_moved:
                raise OttlaError(
                    f"the app {self.name!r} runs on {link[0].bootstrap}, and cannot move to the "
                    "test's cluster while its loop is blocked; use 'async with app.on(cluster)', "
                    "or start the app inside the block"
                )

    async def _switch_to_test_cluster(self, runners: Runners) -> None:
        """Restart the listeners and relays on the test's cluster.

        The host and the lifespan continue.
        """
        while not (runners.has_started or runners.is_stopping):  # noqa: ASYNC110
            await asyncio.sleep(_HANDLER_WAIT_AFTER_STOP_SECONDS)
        was_running = runners.begin_stop(_CLUSTER_SWITCH_SECONDS)
        await runners.wait()
        await asyncio.to_thread(self._unlink)
        if was_running and self._runners is runners:
            await self.start()

    def _check_caller(self) -> None:
        # A running app skips the check, since its handlers may use pool threads that an earlier
        # test created.
        if self._runners is None:
            super()._check_caller()

    def _has_consumers(self) -> bool:
        return self._runners is not None and bool(self.listeners)

    def _on_first_send(self) -> None:
        """Warn if a route of FastAPI or Starlette sends, and nothing has started the listeners."""
        if self._has_run or not self.listeners or "starlette.routing" not in sys.modules:
            return
        # A route runs on the event loop, or on one of anyio's threads.
        if asyncio._get_running_loop() or threading.current_thread().name.startswith("AnyIO"):
            logger.warning(
                "the app %s sends, but its listeners (%s) do not run in this process; unless "
                "another process runs them, start them with FastAPI(lifespan=app.lifespan)",
                self.name,
                ", ".join(listener.name for listener in self.listeners),
            )

    def _is_run_by_test(self) -> bool:
        return bool(self._hosts) and isinstance(self._hosts[-1], TestHost)

    def _is_already_started_by_test(self) -> bool:
        """Return whether `on` already runs the app, so the code under test need not start it."""
        loop = self._loop()
        if loop is None or not self._is_run_by_test():
            return False
        if loop is not asyncio.get_running_loop():
            logger.warning(
                "routes and handlers of %s run on different loops, unlike in production; in an "
                "async test, use 'async with app.on(cluster)' and httpx's ASGITransport",
                self.name,
            )
        return True

    def _loop(self) -> asyncio.AbstractEventLoop | None:
        """Return the loop on which the app runs, or None if the app is not running."""
        runners = self._runners
        return None if runners is None or runners.stopped.done() else runners.loop

    async def __aenter__(self) -> Self:
        check_can_listen()
        if self._is_already_started_by_test():
            self._context_hosts.append(None)
            return self
        self._check_stopped("start it")
        self._context_hosts.append(host := block_host())
        self._register_host(host)
        try:
            await self.start()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._context_hosts and (host := self._context_hosts.pop()) is not None:
            await self._unregister_host(host)
            if host.exit is not None and isinstance(host, Block):
                raise host.exit from None

    def run(
        self,
        *,
        stop_timeout: float = 20.0,
        metrics_port: int | None = None,
        metrics_host: str = "127.0.0.1",
        log_level: LogLevel = "info",
        log_format: LogFormat = "text",
    ) -> None:
        """Run until SIGTERM, Ctrl-C or `stop`. `metrics_port` serves /metrics and /health.

        The process exits with 1 if the app cannot start, and with 3 if the stop leaves records
        unfinished. If a handler calls `sys.exit`, the app stops and raises that SystemExit.
        `log_level` and `log_format` apply unless the program has configured logging.
        """
        check_can_listen()
        self._check_stopped("run it")
        set_up_log(log_level, log_format)
        status = None if metrics_port is None else Address(metrics_host, metrics_port)
        run_process(self, stop_timeout, status)

    @asynccontextmanager
    async def lifespan(self, _: object = None, /) -> AsyncIterator[None]:
        """Run beside a web application: ``FastAPI(lifespan=app.lifespan)``, or Starlette's.

        An app that runs already, as inside `on`, is neither started nor stopped.
        """
        async with nullcontext() if self._is_already_started_by_test() or self._loop() else self:
            yield

    def on(self, cluster: Cluster, *, real_delays: bool = False) -> Hosting:
        """Run on a test cluster during a block. Missing topics are created.

        ``async with`` uses the test's loop. ``with`` uses a thread, which a `TestClient` shares.
        Retries follow at once, and no failure counts as an outage, unless `real_delays` is set.
        Other apps use the cluster too, unless their code names an address.
        """
        check_can_listen()
        return Hosting(self, cluster, lambda: self._registry, real_delays)

    def pause(self, *handlers: Callable[..., Any] | str) -> None:
        """Start no more calls of these handlers until `resume`.

        Without arguments, pause all handlers.

        Pass a handler or its name. The listeners keep their partitions, and calls in progress
        finish. Any thread may call this method, even before the app starts.
        """
        self._pauses.set(listeners_of(handlers, self.listeners), True)

    def resume(self, *handlers: Callable[..., Any] | str) -> None:
        """Resume these handlers after `pause`. Without arguments, resume all handlers."""
        self._pauses.set(listeners_of(handlers, self.listeners), False)

    def alive(self) -> bool:
        """Return False only if a restart of the process can help. Use this for a liveness probe."""
        runners = self._runners
        if self._has_halted:
            return runners is not None and not runners.stopped.done()
        return not any(isinstance(problem, NeedsRestart) for problem in self.problems())

    def ready(self) -> bool:
        """Return whether the app has started and is not stopping. Use this for a load balancer."""
        runners = self._runners
        return runners is not None and runners.has_started and not runners.is_stopping

    def healthy(self) -> bool:
        """Return whether the app runs and makes progress.

        Use this for alerts. Dead letters count as progress.
        """
        return not self.problems()

    def problems(self) -> list[str]:
        """Return the reasons why the app is not healthy, or an empty list if it is healthy."""
        runners = self._runners
        if runners is None or not self.ready():
            exits = [host.exit for host in self._hosts if host.exit is not None]
            reason = f": a handler called {describe_exit(exits[-1])}" if exits else ""
            return [f"the app does not run{reason}"]
        return runners.problems() + [
            f"listener {listener.name}: {problem}"
            for listener, admission in self._admissions.items()
            if (problem := admission.problem()) is not None
        ]

    def connect(self, bootstrap: str | None, config: Mapping[str, Any] | None = None) -> None:
        """Use another cluster from the next start or send on.

        If `config` is given, it replaces the app's `config`.
        """
        self._check_stopped("change its cluster")
        self.bootstrap = bootstrap
        self.config = self.config if config is None else dict(config)
        self._unlink()
        self._registry = self._destination.registry()  # another cluster has other schema ids

    def _add(self, listener: Listener) -> None:
        self._check_stopped("add a listener")
        super()._add(listener)
        self._metrics.declare(listener)

    def _add_runner(self, name: str, make: Callable[[Services], Runner]) -> None:
        """Add a runner that starts and stops with the app, such as the relay of an outbox."""
        self._check_stopped("add an outbox")
        self._background_runners[name] = make

    def _after_fork(self) -> None:
        """Reset the app in a forked child. The running listeners belong to the parent."""
        super()._after_fork()
        self._pauses.lock = threading.RLock()
        self._reset_run_state()

    def _check_stopped(self, action: str) -> None:
        """Raise OttlaError if the app is running. `action` completes the error's text."""
        if self._loop() is not None:
            raise OttlaError(f"the app {self.name!r} runs already; stop it before you {action}")


def _create_runner(listener: Listener, services: Services) -> Runner:
    if listener.queue:
        return QueueRunner(listener, services)
    return GroupRunner(listener, services)
