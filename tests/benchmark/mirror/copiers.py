"""A link and MirrorMaker 2. Each rests outside its turns, so that it costs the other nothing."""

from __future__ import annotations

import contextlib
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from ottla.client import Admin
from ottla.core.mirror import LinkRequest
from tests.benchmark.compare.kafka_system import HEAP, JVM
from tests.benchmark.mirror.loads import Load
from tests.conformance.frameworks.installation import connect

_TUNED = {
    "producer.override.batch.size": 512 << 10,
    "producer.override.linger.ms": 10,
    "producer.override.send.buffer.bytes": -1,
    "consumer.max.poll.records": 5_000,
    "consumer.receive.buffer.bytes": -1,
    "tasks.max": 2,
}
_WORKER = {
    "plugin.discovery": "service_load",
    "session.timeout.ms": 600_000,  # it stays in its group while it rests
    "rebalance.timeout.ms": 600_000,
    "request.timeout.ms": 600_000,
    "offset.storage.partitions": 1,
    "status.storage.partitions": 1,
}
_OWN_TOPICS = ("offset.storage", "status.storage", "config.storage")
_OWN_TOPICS += ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic")


class Link:
    name = "link"
    pids = ()

    def __init__(self, source: str, target: Admin, loads: Sequence[Load]) -> None:
        self._target = target
        topics = tuple(load.topic for load in loads)
        target.create_mirror(LinkRequest(name=self.name, bootstrap=source, topics=topics))

    def prefix(self, _: Load) -> str:
        return ""

    def pause(self) -> None:
        self._target.pause_mirror(self.name)

    def resume(self) -> None:
        self._target.resume_mirror(self.name)


class MirrorMaker:
    """One JVM with a flow for each codec. A flow's name is the prefix of its copies."""

    def __init__(self, process: subprocess.Popen[bytes], version: str) -> None:
        self.name = f"MirrorMaker {version}"
        self.pids = (process.pid,)
        self._process = process

    def prefix(self, load: Load) -> str:
        return f"{load.codec}."

    def pause(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def mirror_maker(
    folder: Path, source: str, target: str, loads: Sequence[Load]
) -> Iterator[MirrorMaker]:
    codecs = sorted({load.codec for load in loads})
    settings = {
        "clusters": ",".join([*codecs, "target"]),
        "target.bootstrap.servers": target,
        "replication.factor": 1,
        "emit.heartbeats.enabled": "false",
        "sync.topic.acls.enabled": "false",
        **{f"{name}.replication.factor": 1 for name in _OWN_TOPICS},
        **{f"target.{name}": value for name, value in _WORKER.items()},
    }
    for codec in codecs:
        topics = ",".join(load.topic for load in loads if load.codec == codec)
        flow = {"enabled": "true", "topics": topics, "producer.override.compression.type": codec}
        settings[f"{codec}.bootstrap.servers"] = source
        settings |= {f"{codec}->target.{name}": value for name, value in (flow | _TUNED).items()}
    file = folder / "mm2.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()), "utf-8")
    installed = connect(tuning=(*HEAP, *JVM))
    command = [*installed.command, "org.apache.kafka.connect.mirror.MirrorMaker", str(file)]
    with (
        open(folder / "mm2.log", "wb") as log,
        subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", *command],
            stdout=log,
            stderr=log,
            start_new_session=True,  # as Ottla's node: Linux divides the CPU between sessions
        ) as process,
    ):
        try:
            yield MirrorMaker(process, installed.version)
        except Exception as error:
            error.add_note(f"MirrorMaker printed: {Path(log.name).read_text('utf-8')[-3_000:]}")
            raise
        finally:
            process.kill()
