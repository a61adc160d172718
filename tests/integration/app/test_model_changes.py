"""Takes the two services of the manual through its changes of a model."""

import re
import subprocess
import sys
from contextlib import ExitStack

from ottla.testing import Cluster
from tests.support.app.first_application import SECONDS_MAX, write_files
from tests.support.cluster.shell import User
from tests.support.paths import ROOT

PAGE = ROOT / "docs/develop/schemas.md"
MODEL = r"@dataclass\nclass Invoice:\n(?:    .*\n)+"


def test_no_record_is_lost_during_a_compatible_a_refused_and_a_corrected_change(tmp_path):
    write_files(PAGE, tmp_path)
    text = PAGE.read_text("utf-8")
    first, _, compatible, refused, corrected = re.findall(MODEL, text)
    shown_error = re.search(r"```text\n(.*)\n", text)[1]
    running = {}

    def stop(name):
        if process := running.pop(name, None):
            process.terminate()
            assert process.wait(SECONDS_MAX) == 0

    def command_with(name, model):
        file = tmp_path / f"{name}.py"
        source = re.sub(MODEL, model, file.read_text())
        file.write_text(source.replace("import dataclass\n", "import dataclass, field\n"))
        code = f"import {name}; {name}.app.run()"
        return [sys.executable, "-B", "-c", code]

    with Cluster(1, topics=["orders", "invoices", "bookings"]) as cluster, ExitStack() as stack:
        environment = {**User(tmp_path).environment, "OTTLA_BOOTSTRAP": cluster.bootstrap}
        place = {"cwd": tmp_path, "env": environment}
        names = ("invoicing", "ledger")
        for name in names:
            stack.callback(stop, name)
        for number, model in enumerate((first, compatible, corrected), 1):
            if model is corrected:
                command = command_with("invoicing", refused)
                failed = subprocess.run(
                    command,
                    capture_output=True,
                    text=True,
                    timeout=SECONDS_MAX,
                    check=False,
                    **place,
                )
                assert failed.returncode == 1
                assert re.search(".*".join(map(re.escape, shown_error.split("…"))), failed.stderr)
            for name in names:
                stop(name)
                running[name] = subprocess.Popen(command_with(name, model), **place)
            cluster.send("orders", {"id": number})
            cluster.wait_for_record("bookings", timeout=SECONDS_MAX)
        bookings = cluster.records("bookings")
    assert sorted(record.value for record in bookings) == [
        "Invoice(order=1)",
        "Invoice(order=2, currency='EUR')",
        "Invoice(order=3, currency='EUR', lines=0)",
    ]
