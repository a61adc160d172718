"""`make kafka-suite`: runs Apache Kafka's integration tests against Ottla. See README.md."""

import tomllib
from pathlib import Path

from tests.kafka_suite.stage import Stage, chosen_methods, matches, option_parser
from tests.kafka_suite.verdicts import is_to_run, read_left_out
from tests.kafka_suite.worker import Setup
from tests.support.paths import ROOT

FOLDER = Path(__file__).parent
README = ROOT / "README.md"


def main():
    listed = tomllib.loads((FOLDER / "classes.toml").read_text())
    parser, choice = option_parser("kafka-suite", __doc__)
    choice.add_argument(
        "--quick",
        dest="only",
        action="store_const",
        const=listed["quick"],
        help="the selection for daily work",
    )
    choice.add_argument("--part", choices=listed["parts"], help="the classes of one subject")
    options = parser.parse_args()

    parts = [options.part] if options.part else listed["parts"]
    classes = [name for part in parts for name in listed["parts"][part]]
    methods = chosen_methods(classes, options.only or ["*"])
    excuses = read_left_out((FOLDER / "left_out.toml").read_text())
    to_run = [method for method in methods if is_to_run(method.name, excuses)]
    last = [method for method in to_run if matches(method.name, listed["on_idle_machine"])]
    commands = {name: {"read_uncommitted_by_default": {}} for name in listed["reading_uncommitted"]}
    commands |= {name: {"reuse_lost_offsets": {}} for name in listed["reusing_offsets"]}
    setup = Setup(broker_commands=commands)
    stage = Stage(setup, excuses, options.output / (options.part or ""))
    stage.run([[method] for method in to_run if method not in last], options.workers)
    stage.run([[method] for method in last], 1)
    if not options.only:
        stage.check_excuses(methods)
    figure = f"{stage.counts.passed:,} of {stage.counts.applying:,}"
    if not (options.only or options.part) and figure not in README.read_text():
        stage.faults.append(f"README.md: does not state that {figure} runs pass")
    stage.finish()


if __name__ == "__main__":
    main()
