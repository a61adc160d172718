"""The samples of one task as a Markdown table. Ratios compare samples of the same round."""

from statistics import median

from tests.benchmark.listener.programs import LOOP, POLL_LOOP, Program
from tests.benchmark.listener.sampling import Sample


def table(task: str, samples: dict[Program, list[Sample]]) -> str:
    """Medians of the rounds. In both ratios, more is better."""
    by_name = {(program.name, program.library): own for program, own in samples.items()}
    lines = [
        f"| {task} | models | records/s | CPU µs/record | ÷ {LOOP} (range) | ÷ {POLL_LOOP} |",
        "|---|---|--:|--:|--:|--:|",
    ]
    for program, own in samples.items():
        speeds = _ratios(own, by_name[LOOP, program.library])
        cells = (
            program.name,
            program.library,
            f"{median(one.records_per_second for one in own):,.0f}",
            f"{median(one.cpu_microseconds for one in own):.2f}",
            f"{median(speeds):.3f} ({min(speeds):.3f} to {max(speeds):.3f})",
            f"{median(_ratios(own, by_name[POLL_LOOP, program.library])):.3f}",
        )
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def _ratios(own: list[Sample], loop: list[Sample]) -> list[float]:
    pairs = zip(own, loop, strict=True)
    return [one.records_per_second / other.records_per_second for one, other in pairs]
