"""What an operator does and sees on a test cluster: disks, commands, problems."""

import os
import shlex
import shutil
import subprocess
import time
import urllib.request

from ottla.client import Admin, Consumer, Producer
from ottla.client.model import OffsetSpec
from ottla.tools.local.ports import free_ports
from ottla.tools.local.readiness import problems_at
from tests.support.cluster.shell import BIN, run_in_child
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

RECOVERIES = "".join(
    (ROOT / "docs/operate" / page).read_text("utf-8") for page in ("recovery.md", "damage.md")
)


def ottla(cluster, command, *arguments, code=None):
    """`run_in_child` against the cluster, for a command as the manual or the doctor prints it."""
    program, *words = shlex.split(command)
    assert program == "ottla", command
    return run_in_child(*words, *arguments, bootstrap=cluster.bootstrap, code=code)


def documented(cluster, command, **placeholders):
    """Run a command of recovery.md or damage.md in docs/operate, and return its output."""
    assert command in RECOVERIES
    for name, value in placeholders.items():
        command = command.replace(name, shlex.quote(str(value)))
    return ottla(cluster, command, code=0).output


def reported(cluster, node_id, kind, *options):
    """Wait until the node reports a problem everywhere, and return the finding of the doctor."""
    address = cluster.http_address(node_id)

    def find():
        return next((one for one in problems_at(address, "") or () if one.kind == kind), None)

    wait_until(find)
    wait_until(lambda: f"{kind}: " in cluster.log(node_id))
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as page:
        assert f'ottla_node_problem{{kind="{kind}"}} 1' in page.read().decode()
    done = ottla(cluster, " ".join(["ottla doctor --json", *options]))
    assert done.code == 1
    remedy = find().remedy
    found = [one for one in done.json["findings"] if one["remedy"] == remedy]
    assert found, done.output
    return "\n".join(f"{one['problem']}; {remedy}" for one in found)


def is_isolated(cluster, node_id):
    problems = problems_at(cluster.http_address(node_id), "") or ()
    return any(one.kind == "broker_isolated" for one in problems)


def write(cluster, topic, values):
    with Producer(cluster.bootstrap) as producer:
        for value in values:
            producer.send(topic, b"%d" % value, partition=0)


def read(cluster, topic, start_offset=0):
    """The (offset, value) of all records of partition 0."""
    with Admin(cluster.bootstrap) as admin:
        end = admin.list_offsets({(topic, 0): OffsetSpec.LATEST})[topic, 0].offset
    found = []
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign({(topic, 0): start_offset})

        def read_more():
            found.extend((one.offset, int(one.value)) for one in consumer.poll(0.2))
            return consumer.positions().get((topic, 0), start_offset) >= end

        wait_until(read_more)
    return found


def log_directory(cluster, node_id):
    return cluster.directory / f"node-{node_id}" / "log"


def unmount(cluster, node_id):
    folder = log_directory(cluster, node_id)
    shutil.rmtree(folder.with_name("volume"), ignore_errors=True)  # one that never came back
    folder.rename(folder.with_name("volume"))
    folder.mkdir()


def mount(cluster, node_id):
    """What was written to the mount point meanwhile is hidden."""
    folder = log_directory(cluster, node_id)
    folder.rename(folder.with_name(f"hidden-{time.monotonic_ns()}"))
    folder.with_name("volume").rename(folder)


def second_process(cluster, node_id, folder, *options, **settings):
    """A node with the settings file of `node_id`, but for its ports, its folders and `settings`."""
    client, internal, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    changed = {
        "process_roles": "broker",
        "log_dirs": folder / "log",
        "metadata_log_dir": folder / "metadata",
        "log_file": folder / "server.log",
        "listeners": f"PLAINTEXT://{client}",
        "internal_listener": internal,
        "http_listener": http,
        **settings,
    }
    folder.mkdir(exist_ok=True)
    file = cluster.directory / f"node-{node_id}" / "node.toml"
    return subprocess.Popen(
        [BIN / "ottla-server", "--config", file, "--exit-with-parent", *options],
        env=os.environ | {f"OTTLA_{name.upper()}": str(value) for name, value in changed.items()},
        stdin=subprocess.PIPE,
    )
