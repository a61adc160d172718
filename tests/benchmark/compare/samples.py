"""The samples of a comparison, and the figures that follow from them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from tests.benchmark.recorded import Figures

OTTLA, KAFKA, PEER = "ottla", "kafka", "peer"
COMPILER_CORES_MAX = 0.1
"""A sample is *cold* if the JIT compilers of the three nodes used more while it was measured."""


@dataclass(frozen=True, slots=True)
class Sample:
    """The value of one system in one round."""

    system: str
    row: str
    value: float
    unit: str
    column: str = "Ottla"
    compiler_cores: float = 0.0
    is_lagging: bool = False


def figures_of(samples: Iterable[Sample]) -> Figures:
    figures = Figures()
    for sample in samples:
        figure = figures.at(sample.row, sample.column, sample.unit)
        (figure.ottla if sample.system == OTTLA else figure.kafka).append(sample.value)
        figure.cold_rounds += sample.compiler_cores > COMPILER_CORES_MAX
        if sample.is_lagging:
            figure.lagging.append(OTTLA if sample.system == OTTLA else KAFKA)
    return figures
