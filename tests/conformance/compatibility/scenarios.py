"""The scenarios of the compatibility table, in its order. What each does: ../clients/README.md."""

from __future__ import annotations

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")

ALONE = frozenset({"leader-killed", "streams-exactly-once"})
"""Those that break the cluster, beside which no other may run."""

SECURE = ("sasl-scram", "sasl-oauthbearer", "refused-topic", "refused-group")
"""Those that run on the cluster with access control."""

SHARES = (
    "share-workers",
    "share-release",
    "share-renew",
    "share-record-limit",
    "share-read-committed",
)
"""Those that shares.py directs."""

SCHEMAS = ("schema-avro", "schema-protobuf", "schema-json")
"""Those that use the schema registry."""

SCENARIOS = (
    *(f"compression-{codec}" for codec in CODECS),
    "keyed",
    "round-robin",
    "headers",
    "large-messages",
    "idempotent",
    "transactions",
    "rebalance",
    "seek-pause-offsets-for-times",
    "commit-and-resume",
    "admin",
    "topic-recreated",
    "gaps",
    "group-protocol-classic",
    "group-protocol-consumer",
    *SHARES,
    *SCHEMAS,
    *SECURE,
    "leader-killed",
    "rolling-restart",
    "streams-exactly-once",
)
