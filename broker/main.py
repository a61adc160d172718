"""The command `ottla-server`, which runs one node, or all brokers of a machine (`--brokers N`).

This module parses the arguments, loads the settings, sets up logging and signals, and runs the
event loop. broker/node/node.py starts and stops the node's components.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import gc
import logging
import os
import random
import re
import signal
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from broker.control.errors import RegistrationSuperseded
from broker.node.log_thread import logging_in_thread
from broker.node.machine import check_no_broker_is_left_out, derive_broker_settings
from broker.node.output import guess_json_log_enabled, log_grpc_output, log_uncaught_exceptions
from broker.node.reloading import reload_settings, watch_sighup
from broker.node.systemd import Notify, ServiceManagerReporter, service_manager_notifier
from broker.server.settings import NodeSettings
from broker.server.settings.addresses import loopback_name_warnings
from broker.server.settings.admission import require_first_user
from broker.server.settings.check import validate
from broker.server.settings.folders import refuse_empty_unset_folders, unset_folder_warnings
from broker.server.settings.loading import load_node_settings
from broker.server.settings.memory import fit_buffer_defaults_to_memory
from broker.settings.loading import LoadedSettings
from ottla import __version__
from ottla.core.errors import ConfigError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.core.system.dataclass_cache import cached_dataclasses
from ottla.core.system.logs import configure_logging, logs_json_to_stderr, reopen_log_file
from ottla.core.system.operating_system import raise_descriptor_limit
from ottla.core.text.characters import escape_unencodable_output, invisible_warning
from ottla.core.text.redaction import without_secrets
from storage.loops import FORM, INTERPRETED_VARIABLE
from storage.process.buffers import let_malloc_keep_freed_memory, use_single_malloc_arena
from storage.process.garbage_collection import tune_collector
from storage.process.memory_use import limiting_cgroup
from storage.process.tasks import align_ticks
lazy from broker.node.launcher import fork_nodes, prepare_to_fork
lazy from broker.node.roles.parts import SharedNodeComponents
lazy from broker.node.supervisor import ForkedBroker, Supervisor
lazy from broker.node.testing.channel import serve_test_control
lazy from controller.generated import metadata_pb2
lazy from controller.quorum.bootstrap import format_initial_voter, format_joining_voter
lazy from controller.quorum.first_users import FirstUsersLoader, new_user_credentials
lazy from ottla.client.settings.cluster_settings import read_secret

type BesideNode = Callable[[SharedNodeComponents], Coroutine[Any, Any, None]]

logger = logging.getLogger(__name__)

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_SECONDS_MAX = 3.0
"""How long the process may linger after a clean stop before it is ended by force."""
STOP_SECONDS_MAX = 60.0
"""How long a stop may take after the leaderships have moved."""
_ADD_USER_VARIABLE = "OTTLA_ADD_USER"
_PASSWORD_FILE_VARIABLE = "OTTLA_ADD_USER_PASSWORD_FILE"


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="ottla-server",
        description="Run one node of an Ottla cluster. Every setting of the file can also be\n"
        "given as a variable: node.id is OTTLA_NODE_ID.",
        formatter_class=argparse.RawDescriptionHelpFormatter,  # keeps the lines of --version
    )
    parser.add_argument("--config", metavar="FILE.toml", default="", help="the node's settings")
    parser.add_argument(
        "--brokers",
        type=int,
        metavar="N",
        help="run N brokers, for a machine with many cores: the node of the settings, and N - 1 "
        "more with node.id + 1000, + 2000, … and every port + 1, + 2, …",
    )
    parser.add_argument(
        "--initialize",
        action="store_true",
        help="prepare the empty folders of a new cluster's node; without it a controller whose "
        "Raft log is missing refuses to start, since it may have voted before",
    )
    parser.add_argument(
        "--join",
        action="store_true",
        help="prepare the empty metadata folder of a controller that joins a quorum which runs, as "
        "a new voter or with a new disk; it becomes a voter by 'ottla quorum add-voter'",
    )
    parser.add_argument(
        "--format",
        action="store_true",
        help="prepare the empty metadata folder of a new cluster's controller, as --initialize "
        "does at a start, and end",
    )
    parser.add_argument(
        "--add-user",
        metavar="NAME",
        help="with --initialize, --format or controller.quorum.auto.join.enable: "
        "create this user, usually the administrator, together "
        "with the cluster; name the same one at every controller (variable: OTTLA_ADD_USER)",
    )
    parser.add_argument(
        "--password-file",
        metavar="FILE",
        help="a file with the password for --add-user (variable: OTTLA_ADD_USER_PASSWORD_FILE)",
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="check the settings, print what is taken from where, and end",
    )
    parser.add_argument(
        "--exit-with-parent", action="store_true", help="stop when standard input is closed"
    )
    parser.add_argument(
        "--new-cluster-id", action="store_true", help="print a new cluster.id and end"
    )
    parser.add_argument("--launcher", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--handlers-on-demand", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--local-nodes", type=int, default=1, help=argparse.SUPPRESS)
    parser.add_argument("--test-control", type=Path, help=argparse.SUPPRESS)
    version = f"ottla-server {__version__}\nrecord loops: {FORM}"
    parser.add_argument("--version", action="version", version=version.replace("%", "%%"))
    return parser


def main(
    arguments: Sequence[str] | None = None,
    *,
    first_users: FirstUsersLoader | None = None,
    on_serving: Callable[[int], None] | None = None,
    beside_node: BesideNode | None = None,
) -> None:
    """Run the command. Exits with 0 after a clean stop, 1 after a failure, 2 for wrong settings.

    The last line of a failure's output begins with ``error: ``. A traceback goes only to the log.
    If standard error carries the log in JSON, the error is written as a JSON log event instead.

    `first_users` returns the users of a new cluster, and is used if --add-user is not given.
    `on_serving` receives the node's id once it serves. `beside_node` returns a coroutine that
    starts before the node and is cancelled when the node stops.
    """
    use_single_malloc_arena()
    escape_unencodable_output()
    parser = build_parser()
    options = parser.parse_args(arguments)
    if options.launcher:
        options = parser.parse_args(fork_nodes())
    prepares = options.initialize or options.format
    if (options.add_user or options.password_file) and not (
        prepares or _is_auto_join_enabled(options.config)
    ):
        parser.error(
            "--add-user and --password-file need --initialize or --format, or the setting "
            "controller.quorum.auto.join.enable"
        )
    if options.brokers is not None and (options.exit_with_parent or options.test_control):
        parser.error("--brokers cannot be used with --exit-with-parent")
    if options.new_cluster_id:
        _print_lines(uuid_text(random_uuid(random.SystemRandom())))
        return
    signal.signal(signal.SIGTERM, _exit_immediately)
    user = options.add_user or os.environ.get(_ADD_USER_VARIABLE)
    password_file = options.password_file or os.environ.get(_PASSWORD_FILE_VARIABLE)
    if user or password_file:
        first_users = partial(_first_users, user, password_file)
    read_nodes = partial(_load_nodes, options.config, options.brokers, options.local_nodes)
    notify = None if options.exit_with_parent else service_manager_notifier()
    if not (options.format or options.check):
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])  # see reloading.py
        if guess_json_log_enabled(options.config):
            configure_logging("info", "json")
            log_uncaught_exceptions()
    try:
        if options.format and not options.check:
            _format_metadata_folder(options.config, first_users)
            return
        nodes = read_nodes()
        if options.check:
            _check_and_print_settings(nodes)
            return
        node = nodes[0]
        if node.settings.process_log.is_json_output:  # so that errors of the checks are JSON too
            configure_logging("info", "json", node_id=node.settings.node_id)
        if not (options.initialize or options.join):
            refuse_empty_unset_folders(node.settings.identity, node.sources)
        if options.brokers is not None:
            node, is_restart, notify = _fork_brokers(nodes, notify)
            options.exit_with_parent = True
            # Only the first node may initialize a cluster, and not when it is restarted (unless
            # auto-join decides that). Otherwise a controller that has lost its folder would create
            # a new cluster.
            if node is not nodes[0] or (is_restart and not node.settings.addresses.auto_join):
                options.initialize, options.join, first_users = False, False, None
        settings = _validate_and_configure_logging(node, shares_output=len(nodes) > 1)
    except ConfigError as error:
        _fail(str(error), EXIT_USAGE)
    try:
        _run(
            settings,
            lambda: read_nodes()[nodes.index(node)].settings,
            notify,
            initialize=options.initialize,
            join=options.join,
            exit_with_parent=options.exit_with_parent,
            first_users=first_users,
            on_serving=on_serving,
            beside_node=beside_node,
            test_control=options.test_control,
            preloads_handlers=not options.handlers_on_demand,
        )
    except ConfigError as error:
        if not logs_json_to_stderr():
            logger.error("%s", error)
        _fail(str(error), EXIT_FAILED)
    except KeyboardInterrupt:
        raise SystemExit(130) from None
    except Exception as error:
        _crash(error)


def _is_auto_join_enabled(path: str) -> bool:
    """Return whether the settings enable auto-join. Settings that cannot be loaded count as no."""
    with contextlib.suppress(ConfigError):
        return load_node_settings(path, dict(os.environ)).settings.addresses.auto_join
    return False


def _exit_immediately(*_: object) -> NoReturn:
    """Exit at once on a SIGTERM that arrives before the loop runs. Nothing is open yet.

    Raising SystemExit would not be reliable. Python ignores an exception if the signal interrupts a
    finalizer, and an exception would leave an event loop that is just starting in a broken state.
    """
    os._exit(0)


def _print_lines(*lines: str) -> None:
    """Print a result. Exits with 1 if that fails, unless the reader has only closed its pipe."""
    try:
        print(*lines, sep="\n", flush=True)  # noqa: T201
    except OSError as error:
        # Otherwise Python would flush the buffer at exit, and fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):
            _fail(f"cannot write to standard output: {error.strerror}", EXIT_FAILED)


def _fail(message: str, code: int) -> NoReturn:
    if logs_json_to_stderr():
        logger.error("%s", message)
    else:
        print(f"error: {without_secrets(message)}", file=sys.stderr, flush=True)  # noqa: T201
    raise SystemExit(code)


def _crash(error: Exception) -> NoReturn:
    """Exit after an unexpected failure. Prints one line, and writes the traceback to the log."""
    causes = "; ".join(dict.fromkeys(_describe_causes(error)))
    logger.critical("this node stops: %s", causes, exc_info=error)
    _fail(f"this node stopped: {causes}; the traceback is in {_log_file()}", EXIT_FAILED)


def _describe_causes(error: BaseException) -> Iterator[str]:
    """Yield a short description of each error, including those in nested exception groups."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _describe_causes(inner)
    else:
        text = " ".join(str(error).split())
        yield f"{type(error).__name__}: {text}" if text else type(error).__name__


def _log_file() -> str:
    for handler in logging.getLogger().handlers:
        if isinstance(handler, logging.FileHandler):
            return handler.baseFilename
    return "the log above"


def _load_nodes(
    path: str, broker_count: int | None, local_nodes: int
) -> list[LoadedSettings[NodeSettings]]:
    """Return the settings of each node that this command runs. `local_nodes` is the number of nodes
    on this machine among which the memory is divided.
    """
    loaded = load_node_settings(path, dict(os.environ))
    nodes = [loaded] if broker_count is None else derive_broker_settings(loaded, broker_count)
    check_no_broker_is_left_out([node.settings for node in nodes])
    _, limit_bytes = limiting_cgroup() or (None, None)
    return [
        fit_buffer_defaults_to_memory(node, limit_bytes, max(len(nodes), local_nodes))
        for node in nodes
    ]


def _check_and_print_settings(nodes: Sequence[LoadedSettings[NodeSettings]]) -> None:
    """Serve `--check`: print the warnings, the first node's settings, and how the others differ."""
    warnings = [text for node in nodes for text in validate(node.settings, tries_grpc=True)]
    warnings += loopback_name_warnings(nodes[0].settings)
    warnings += unset_folder_warnings(nodes[0].settings.identity, nodes[0].sources)
    for warning in dict.fromkeys([*_unknown_variable_warnings(nodes[0]), *warnings]):
        print(f"warning: {without_secrets(warning)}", file=sys.stderr)  # noqa: T201
    first_node_lines = nodes[0].describe()
    _print_lines(*first_node_lines)
    for node in nodes[1:]:
        differing_lines = (line for line in node.describe() if line not in first_node_lines)
        _print_lines("", f"broker {node.settings.node_id} differs in:", *differing_lines)


def _fork_brokers(
    nodes: Sequence[LoadedSettings[NodeSettings]], notify: Notify | None
) -> tuple[LoadedSettings[NodeSettings], bool, Notify | None]:
    """Fork and supervise the brokers. Returns only in a forked process.

    The result is that process's node, whether the node has run before, and the function that
    reports its state.
    """
    log = nodes[0].settings.process_log
    configure_logging(log.level, log.line_format)
    prepare_to_fork()
    by_id = {node.settings.node_id: node for node in nodes}
    outcome = Supervisor([*by_id], notify).run()
    if isinstance(outcome, ForkedBroker):
        return by_id[outcome.node_id], outcome.is_restart, outcome.notify
    if outcome.failure is not None:
        _fail(outcome.failure, EXIT_FAILED)
    raise SystemExit(0)


def _unknown_variable_warnings(loaded: LoadedSettings[NodeSettings]) -> list[str]:
    """Return a warning for each environment variable that matches no setting, unless a warning of
    `validate` already mentions the variable.
    """
    explained = {word for remark in loaded.settings.remarks for word in re.findall(r"\w+", remark)}
    explained |= {_ADD_USER_VARIABLE, _PASSWORD_FILE_VARIABLE, INTERPRETED_VARIABLE}
    return [
        f"the variable {variable} names no setting and is ignored"
        for variable in loaded.unknown_variables
        if variable not in explained
    ]


def _first_users(
    name: str | None, password_file: str | None
) -> Sequence[metadata_pb2.ScramCredentialRecord]:
    """Return the credentials of the first user.

    The password is read only when a folder is prepared, because its file may be gone at later
    starts.
    """
    if not name or not password_file:
        raise ConfigError(
            "a first user needs a name and a password: set --add-user and --password-file, or "
            f"{_ADD_USER_VARIABLE} and {_PASSWORD_FILE_VARIABLE}"
        )
    if warning := invisible_warning("the name of the first user", name):
        logger.warning("%s", warning)
    return new_user_credentials(name, read_secret(password_file, logger.warning))


def _format_metadata_folder(path: str, first_users: FirstUsersLoader | None) -> None:
    """Prepare the metadata folder; the start that comes later needs no --initialize."""
    settings = load_node_settings(path, dict(os.environ)).settings
    validate(settings)
    if not settings.identity.is_controller:
        raise ConfigError("--format prepares controllers; a broker needs no preparation")
    os.umask(0o077)
    folder = settings.identity.metadata_log_dir
    try:
        users = () if first_users is None else first_users()
        if settings.addresses.auto_join:
            format_joining_voter(folder, settings.cluster_id, settings.node_id, users)
        else:
            require_first_user(settings, has_first_user=bool(users))
            voters = settings.addresses.voters()
            format_initial_voter(folder, settings.cluster_id, settings.node_id, voters, users)
    except OSError as error:
        raise ConfigError(
            f"metadata.log.dir: cannot write to {folder} ({error.strerror}); mend its permissions, "
            "or choose another folder"
        ) from None
    print(f"{folder} is prepared for controller {settings.node_id}")  # noqa: T201


def _validate_and_configure_logging(
    loaded: LoadedSettings[NodeSettings], *, shares_output: bool
) -> NodeSettings:
    """Check and log the settings, and configure the process log from them."""
    settings = loaded.settings
    warnings = validate(settings) + loopback_name_warnings(settings)
    warnings += unset_folder_warnings(settings.identity, loaded.sources)
    log = settings.process_log
    try:
        configure_logging(
            log.level,
            log.line_format,
            file=log.file,
            file_bytes_max=log.file_bytes_max,
            files_kept=log.files_kept,
            node_id=settings.node_id,
        )
        # gRPC warns about each call that a shutdown aborts. The node's own messages already report
        # that.
        logging.getLogger("grpc").setLevel(logging.ERROR)
    except OSError as error:
        raise ConfigError(
            f"log.file: cannot write {log.file} ({error.strerror}); choose another file"
        ) from None
    if shares_output and log.line_format == "text":  # JSON has the node in each line
        logging.getLogger().handlers[0].addFilter(partial(_prefix_node_id, settings.node_id))
    logger.info("ottla-server %s, process %d", __version__, os.getpid())
    logger.info("record loops: %s", FORM)
    for line in loaded.describe():
        logger.info("setting %s", line)
    for sentence in _unknown_variable_warnings(loaded):
        logger.info("%s", sentence)
    for warning in warnings:
        logger.warning("%s", warning)
    return settings


def _prefix_node_id(node_id: int, record: logging.LogRecord) -> bool:
    record.name = f"node-{node_id} {record.name}"
    return True


def _run(
    settings: NodeSettings,
    read_settings: Callable[[], NodeSettings],
    notify: Notify | None,
    *,
    initialize: bool,
    join: bool,
    exit_with_parent: bool,
    first_users: FirstUsersLoader | None,
    on_serving: Callable[[int], None] | None,
    beside_node: BesideNode | None,
    test_control: Path | None,
    preloads_handlers: bool,
) -> None:
    """Run the node on an event loop until it stops.

    If another process supersedes its registration, a new `Node` replaces it.
    """
    # No request is served without greenlet, and an upgrade may replace its files.
    import greenlet  # noqa: F401, PLC0415
    import uvloop  # noqa: PLC0415

    with cached_dataclasses("node"):  # import everything before gc.freeze() below
        from broker.node.node import Node  # noqa: PLC0415

        if settings.identity.is_broker:
            import broker.node.roles.broker  # noqa: PLC0415
        if settings.identity.is_controller:
            import broker.node.roles.controller  # noqa: PLC0415
        if settings.archive.url is not None:
            import broker.archive.service  # noqa: F401, PLC0415

    log_uncaught_exceptions()
    if settings.process_log.is_json_output:
        log_grpc_output()
    log_handler = logging.getLogger().handlers[0]
    service = ServiceManagerReporter(notify or (lambda _: True), time.monotonic())
    new_node = partial(Node, initialize=initialize, join=join, first_users=first_users)
    first_node = new_node(settings)

    async def serve() -> None:
        align_ticks()
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, _on_stop_signal, stop, settings, service)
        if exit_with_parent:
            loop.add_reader(sys.stdin.fileno(), _on_parent_input, loop, stop)
        # These objects live as long as the process. Freezing them saves a pause of about 0.1 s in
        # each full collection, and halves the private memory of a forked node, since a collection
        # writes to every object. To measure: time gc.collect(), and read /proc/PID/smaps_rollup.
        gc.freeze()
        tune_collector()
        let_malloc_keep_freed_memory()
        gc.enable()  # the collector is off during the imports
        node, sighup = first_node, watch_sighup()
        while not stop.is_set():
            try:
                await run(node, stop, sighup)
                return
            except RegistrationSuperseded as error:  # SAFETY.md, rule 23
                logger.error("%s: this node stops serving, and waits to register again", error)
            node = new_node(node.parts.settings)
            node.parts.was_superseded = True

    async def reload(node: Node, sighup: asyncio.Event) -> None:
        while await sighup.wait():
            sighup.clear()
            service.begin_reload()
            try:
                await asyncio.to_thread(reopen_log_file, log_handler)
                node.parts.reload(
                    await asyncio.to_thread(reload_settings, node.parts.settings, read_settings)
                )
            finally:
                service.end_reload()

    async def announce(node: Node, report: Callable[[int], None]) -> None:
        while not node.parts.has_joined_cluster():  # noqa: ASYNC110  (readiness has no event)
            await asyncio.sleep(0.05)
        report(settings.node_id)

    async def run(node: Node, stop: asyncio.Event, sighup: asyncio.Event) -> None:
        node.parts.preloads_handlers = preloads_handlers
        async with contextlib.AsyncExitStack() as stack:
            if test_control is not None:
                await stack.enter_async_context(serve_test_control(node.parts, test_control))
            side_tasks = [reload(node, sighup)]
            if notify is not None:
                side_tasks.append(node.report(service))
            if on_serving is not None:
                side_tasks.append(announce(node, on_serving))
            if beside_node is not None:
                side_tasks.append(beside_node(node.parts))
            await node.run(stop, side_tasks)

    os.umask(0o077)
    raise_descriptor_limit()
    with logging_in_thread():
        uvloop.run(serve())
    # Everything is closed. A gRPC thread that is stuck in a call must not keep the process alive.
    _call_later_in_thread(EXIT_SECONDS_MAX, partial(os._exit, 0))


def _on_stop_signal(
    stop: asyncio.Event, settings: NodeSettings, service: ServiceManagerReporter
) -> None:
    """Begin the stop. The first signal also starts a timer that ends a stop that hangs."""
    if not stop.is_set():
        seconds_max = settings.control.shutdown_ms_max / 1000 + STOP_SECONDS_MAX
        service.stop(seconds_max + EXIT_SECONDS_MAX)
        _call_later_in_thread(seconds_max, _force_exit)
    stop.set()


def _force_exit() -> None:
    """End the process without closing the logs, because the stop has exceeded its time limit.

    A disk that hangs would otherwise block the stop forever.
    """
    # Start the timer first, because writing the log line may hang on the same disk.
    _call_later_in_thread(1.0, partial(os._exit, EXIT_FAILED))
    logger.critical("this node ends without closing its logs: check whether a disk hangs")


def _call_later_in_thread(seconds: float, action: Callable[[], object]) -> None:
    timer = threading.Timer(seconds, action)
    timer.daemon = True
    timer.start()


def _on_parent_input(loop: asyncio.AbstractEventLoop, stop: asyncio.Event) -> None:
    """Stop the node if standard input is closed (`--exit-with-parent`)."""
    if not os.read(sys.stdin.fileno(), 4096):
        loop.remove_reader(sys.stdin.fileno())
        stop.set()


if __name__ == "__main__":
    main()
