"""One short row of the table of frameworks. `make compatibility` runs all rows."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from tests.conformance.frameworks.catalog import FRAMEWORKS
from tests.conformance.frameworks.trial import Trial


def test_faststream_loses_no_record_when_it_and_a_broker_are_killed(tmp_path: Path) -> None:
    framework = FRAMEWORKS["faststream-aiokafka"]
    with ExitStack() as stack:
        pipeline = framework.pipeline(framework.install(), tmp_path, stack)
        [cluster] = pipeline.clusters
        leader = cluster.leader("input", 0)
        first_pid = cluster.pid(leader)
        verdict = Trial(pipeline).run(framework.promise, brokers=[leader])
        log = (tmp_path / "program.log").read_text("utf-8")
        assert not verdict.problems, log[-4_000:]
        assert cluster.pid(leader) != first_pid
        assert log.count("FastStream app starting") == 2
