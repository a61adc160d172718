"""A PostgreSQL server of the test's own, on loopback."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from ottla.tools.local.ports import free_ports


def _pg_ctl() -> str:
    """Debian keeps the server's programs out of the PATH."""
    if found := shutil.which("pg_ctl"):
        return str(Path(found).resolve())
    return str(max(Path("/usr/lib/postgresql").glob("*/bin/pg_ctl"), default="pg_ctl"))


PG_CTL = _pg_ctl()
"""For `pytest.mark.needs`."""


class Postgres:
    """Runs during a ``with`` block. It has the database `bank`."""

    def __enter__(self):
        self._folder = Path(tempfile.mkdtemp(prefix="ottla-postgres-"))
        self._user = "nobody" if os.geteuid() == 0 else None  # the server refuses to run as root
        if self._user:
            shutil.chown(self._folder, self._user)
        (port,) = free_ports(1)  # stays free while the server is stopped
        self.environment = {"PGHOST": "127.0.0.1", "PGPORT": str(port), "PGUSER": "test"}
        self._options = f"-h 127.0.0.1 -p {port} -k '' -c fsync=off -c shared_buffers=16MB"
        try:
            self._control("init", "-o", "--no-sync -A trust -U test -E UTF8 --no-locale")
            self.start()
            self.query("CREATE DATABASE bank", database="postgres")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        if (self._folder / "data" / "postmaster.pid").exists():
            self._control("stop", "-m", "immediate")
        shutil.rmtree(self._folder)

    def start(self):
        self._control("start", "-l", "log", "-o", self._options)

    def stop(self):
        self._control("stop", "-m", "fast")

    def drop_connections(self):
        """End all sessions of clients, and count them."""
        others = "FROM pg_stat_activity WHERE datname = 'bank' AND pid <> pg_backend_pid()"
        return len(self.query(f"SELECT pg_terminate_backend(pid) {others}"))

    def query(self, statement, database="bank"):
        import psycopg

        place = {name[2:].lower(): value for name, value in self.environment.items()}
        with psycopg.connect(**place, dbname=database, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def _control(self, *words):
        done = subprocess.run(
            [PG_CTL, "-D", "data", *words],
            cwd=self._folder,
            user=self._user,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
