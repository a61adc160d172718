"""The commands in the chart's templates. They import little, as some share a node's memory."""

from __future__ import annotations

import contextlib
import json
import os
import sys
from datetime import UTC, datetime
from pathlib import Path

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.logs import configure_logging
from ottla.core.system.operating_system import PROCESS_FOLDER
from ottla_server.kubernetes.api import Api
from ottla_server.kubernetes.release import Release

_NODE_URL = "http://127.0.0.1:9404"
_NODE_LOG = f"{PROCESS_FOLDER}/1/fd/2"


def main(arguments: list[str]) -> None:
    match arguments:
        case ["prepare", release]:
            from ottla_server.kubernetes.prepare import prepare

            prepare(Api(), Release(**json.loads(release)), datetime.now(UTC))
        case ["renew", release]:
            from ottla_server.kubernetes.certificates import issue

            issue(Api(), Release(**json.loads(release)), datetime.now(UTC))
        case ["zone", machine, label, file]:
            zone = Api().machine_labels(machine).get(label)
            if not zone:
                raise ConfigError(f"the machine {machine} has no label {label}; check zones.label")
            Path(file).write_text(f"broker.rack = {json.dumps(zone)}\n", "utf-8")
        case ["wait-to-stop", ready_service, seconds_max]:
            from ottla_server.kubernetes.stopping import wait_to_stop

            _log_to_container_output()
            wait_to_stop(_NODE_URL, ready_service, float(seconds_max))
        case _:
            raise ConfigError("unknown arguments; use an image of the same version as the chart")


def _log_to_container_output() -> None:
    """Log to the container's output, because Kubernetes discards the output of a hook."""
    with contextlib.suppress(OSError):
        os.dup2(os.open(_NODE_LOG, os.O_WRONLY | os.O_APPEND), sys.stderr.fileno())
    configure_logging("info", "json" if os.environ.get("OTTLA_LOG_FORMAT") == "json" else "text")


if __name__ == "__main__":
    configure_logging("info", "text")
    try:
        main(sys.argv[1:])
    except OttlaError as error:
        sys.exit(f"error: {error}")
