"""The samples of one task as a Markdown table. Ratios compare samples of the same round."""

from statistics import median

from tests.benchmark.listener.programs import LOOP, Program
from tests.benchmark.listener.sampling import Sample


def table(task: str, samples: dict[Program, list[Sample]]) -> str:
    """Medians of the rounds. In both ratios, more is better."""
    loops = {program.library: own for program, own in samples.items() if program.name == LOOP}
    lines = [
        f"| {task} | models | records/s | of the loop (range) | CPU µs/record | loop's CPU ÷ own |",
        "|---|---|--:|--:|--:|--:|",
    ]
    for program, own in samples.items():
        pairs = list(zip(own, loops[program.library], strict=True))
        speeds = [one.records_per_second / loop.records_per_second for one, loop in pairs]
        cells = (
            program.name,
            program.library,
            f"{median(one.records_per_second for one in own):,.0f}",
            f"{median(speeds):.3f} ({min(speeds):.3f} to {max(speeds):.3f})",
            f"{median(one.cpu_microseconds for one in own):.2f}",
            f"{median(loop.cpu_microseconds / one.cpu_microseconds for one, loop in pairs):.3f}",
        )
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
