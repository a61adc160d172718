"""The broker, and the node process that runs it. broker/README.md describes the packages."""

import controller  # noqa: F401 - prepares the environment for gRPC, before any package imports it
