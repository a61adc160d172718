"""The controller, which decides and stores the cluster's metadata. See controller/README.md."""

import os

# gRPC reads this variable once, at its first import. If fork support is on, gRPC's handlers for
# fork() run in every child of a process with live channels, also for compaction, and some children
# die in them. Nodes only start other programs and need no handler, so this line overrides the
# user's environment.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
# gRPC's core prints to standard error by itself. Its important errors also arrive as exceptions.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
