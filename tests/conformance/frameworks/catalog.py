"""The frameworks of the table, by the name that FRAMEWORKS= accepts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tests.conformance.frameworks import installation
from tests.conformance.frameworks.applications import Celery, Faust, KafkaStreams, Sums
from tests.conformance.frameworks.connect import Connect, MirrorMaker
from tests.conformance.frameworks.installation import Installation, from_pypi
from tests.conformance.frameworks.karapace import Karapace
from tests.conformance.frameworks.pipeline import Pipeline
from tests.conformance.frameworks.verdict import Promise


@dataclass(frozen=True, slots=True)
class Framework:
    """How a framework is installed, run and judged."""

    title: str
    install: Callable[[], Installation]
    pipeline: type[Pipeline]
    promise: Promise


FRAMEWORKS = {
    "faststream-aiokafka": Framework(
        "FastStream, aiokafka",
        partial(from_pypi, "faststream-aiokafka", "faststream"),
        Pipeline,
        Promise.IN_ORDER,
    ),
    "faststream-confluent": Framework(
        "FastStream, confluent",
        partial(from_pypi, "faststream-confluent", "faststream"),
        Pipeline,
        Promise.IN_ORDER,
    ),
    "faust": Framework(
        "Faust", partial(from_pypi, "faust", "faust-streaming"), Faust, Promise.IN_ORDER
    ),
    "quix-streams": Framework(
        "Quix Streams",
        # Quix Streams needs a confluent-kafka before 2.16, which has no build for Python 3.15.
        partial(from_pypi, "quix-streams", "quixstreams", python="python3.14"),
        Sums,
        Promise.EXACTLY_ONCE,
    ),
    "celery": Framework(
        "Celery", partial(from_pypi, "celery", "celery"), Celery, Promise.AT_LEAST_ONCE
    ),
    "kafka-streams": Framework(
        "Kafka Streams", installation.streams, KafkaStreams, Promise.EXACTLY_ONCE
    ),
    "connect": Framework("Kafka Connect", installation.connect, Connect, Promise.IN_ORDER),
    "mirrormaker": Framework("MirrorMaker 2", installation.connect, MirrorMaker, Promise.IN_ORDER),
    "karapace": Framework("Karapace", installation.karapace, Karapace, Promise.IN_ORDER),
}
