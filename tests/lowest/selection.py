"""The tests that the stage `lowest` repeats. A new library needs a test here that uses it."""

TESTS = (
    # A cluster: grpcio, h2, uvloop, greenlet, lmdb, pysyncobj, protobuf, google-re2.
    "tests/integration/replication/test_replication.py",
    "tests/integration/replication/test_grpcio_follower.py",
    "tests/unit/broker/rpc",
    "tests/unit/controller/test_client_matches.py",
    "tests/unit/storage/checkpoints",
    # Codecs: cramjam, crc32c.
    "tests/integration/storage/test_rewritten_batches.py",
    "tests/property/test_loops.py",
    "tests/property/test_record_batches.py",
    "tests/unit/ottla/record",
    "tests/unit/storage/test_rewritten_batches.py",
    # Logins: cryptography, joserfc, authlib.
    "tests/integration/security/test_secure_cluster.py",
    "tests/integration/security/test_sasl_clients.py",
    "tests/integration/web/test_single_sign_on.py",
    "tests/unit/broker/api/security/sasl",
    "tests/unit/broker/tls/test_certificates.py",
    "tests/unit/broker/tls/test_company_certificates.py",
    "tests/unit/broker/tls/test_transport.py",
    # The command line: typer, rich, pyyaml.
    "tests/unit/ottla/cli",
    "tests/unit/storage/test_cli.py",
    # HTTP and metrics: uvicorn, h11, starlette, jinja2, prometheus-client, opentelemetry-proto.
    "tests/integration/web/test_api_records.py",
    "tests/integration/web/test_console.py",
    "tests/unit/broker/api/telemetry",
    "tests/unit/broker/http",
    "tests/unit/broker/web",
    # The extra `schemas`.
    "tests/unit/ottla/schemas",
    # ottla.app: confluent-kafka, msgspec, django, sqlalchemy, watchfiles.
    "tests/integration/app/test_outbox.py",
    "tests/integration/app/test_sending.py"
    "::test_concurrent_transactions_are_independent_and_keep_keys_and_timestamps",
    "tests/integration/serving/test_process.py"
    "::test_reload_survives_a_syntax_error_and_runs_each_new_version",
    "tests/unit/ottla/app",
    # The archive: obstore.
    "tests/integration/archive/test_restore.py"
    "::test_a_deleted_topic_returns_into_its_cluster_beside_a_live_producer",
    "tests/unit/storage/archive",
)

CLIENT_ALONE = {
    "cryptography": ("tests/unit/ottla/cli/test_certs.py",),
    "msgspec": ("tests/unit/ottla/app",),
    "prometheus-client": ("tests/unit/ottla/app",),
}
"""The tests of each library whose bound is lower without the server."""

TOOLS = (
    "aiokafka",
    "asyncpg",
    "fastapi",
    "freezegun",
    "hatchling",
    "httpx2",
    "hypothesis",
    "kafka-python[snappy,zstd]",
    "kio",
    "opentelemetry-sdk",
    "promql-parser",
    "psycopg[binary]",
    "pyjwt",
    "pytest-asyncio",
    "pytest-xdist",
    "scramp",
    "time-machine",
)
"""What these tests import. The whole group `test` would demand newer libraries."""
