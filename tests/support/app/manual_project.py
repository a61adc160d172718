"""A project with the files that the manual of applications shows."""

import subprocess
import sys

from tests.support.app.first_application import write_files
from tests.support.cluster.shell import User
from tests.support.paths import ROOT

MANUAL = ROOT / "docs/develop/applications.md"
TYPES = """
from typing import assert_type

from starlette.applications import Starlette

from billing import Invoice, Order, app, bill
from ottla.app import Sent
from ottla.testing import Cluster

Starlette(lifespan=app.lifespan)


async def types_are_kept(cluster: Cluster, order: Order) -> None:
    assert_type(await bill(order), Invoice)
    assert_type(await app.send("orders", order), Sent)
    with app.on(cluster) as run:
        assert_type(run.next("invoices", Invoice).value, Invoice)
    async with app.on(cluster) as awaited:
        assert_type((await awaited.next("invoices", Invoice)).value, Invoice)
"""


def project(folder):
    """Write the files. Return a function that runs a module there and returns its output."""
    for name in (MANUAL.name, "application-running.md", "testing-applications.md"):
        write_files(MANUAL.with_name(name), folder)
    (folder / "kept_types.py").write_text(TYPES)
    (folder / "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')

    def run(*words):
        done = subprocess.run(
            [sys.executable, "-m", *words],
            cwd=folder,
            # Without the variable, pyright asks the package index for its latest version.
            env={**User(folder).environment, "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run
