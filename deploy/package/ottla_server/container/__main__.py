"""``python -m ottla_server.container NAME …``: start a node, or run the Kafka tool of that name."""

from __future__ import annotations

import signal
import sys

from ottla.core.errors import OttlaError
from ottla.core.system.dataclass_cache import cached_dataclasses
from ottla.core.text.characters import escape_unencodable_output
from ottla.core.text.redaction import without_secrets
from ottla_server import add_to_path


def main(name: str, *arguments: str) -> None:
    # A container's first process ignores a signal for which it has no handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    escape_unencodable_output()
    add_to_path()
    try:
        if name == "kafka-server-start":
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])  # as ottla-server does
            with cached_dataclasses("main"):
                from ottla_server.container.start import start

            start(arguments)
        else:
            from ottla_server.container.tools import run

            run(name, arguments)
    except OttlaError as error:
        sys.exit(f"error: {without_secrets(str(error))}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


if __name__ == "__main__":
    main(*sys.argv[1:])
