"""`make streams-suite`: runs Kafka Streams' integration tests against Ottla. See README.md."""

import tomllib
from itertools import groupby
from pathlib import Path

from tests.kafka_suite.stage import Stage, chosen_methods, option_parser
from tests.kafka_suite.verdicts import is_to_run, read_left_out
from tests.kafka_suite.worker import Setup

FOLDER = Path(__file__).parent


def main():
    parser, choice = option_parser("streams-suite", __doc__)
    choice.add_argument("--all", action="store_true", help="all classes, not only the selection")
    parser.add_argument("--kafka", action="store_true", help="test Kafka's brokers, to compare")
    parser.add_argument(
        "--class-minutes", type=float, default=30, help="a class that runs longer fails"
    )
    options = parser.parse_args()

    listed = tomllib.loads((FOLDER / "classes.toml").read_text())
    patterns = ["*"] if options.all else options.only or listed["selection"]
    methods = chosen_methods(listed["classes"], patterns)
    excuses = read_left_out((FOLDER / "left_out.toml").read_text())
    to_run = [method for method in methods if is_to_run(method.name, excuses)]
    setup = Setup(
        main_class="StreamsRunner",
        shares_cluster=True,
        job_seconds_max=options.class_minutes * 60,
        is_kafka=options.kafka,
    )
    stage = Stage(setup, {} if options.kafka else excuses, options.output)
    by_class = groupby(to_run, key=lambda method: method.class_name)
    stage.run([list(of_class) for _, of_class in by_class], options.workers)
    if options.all:
        stage.check_excuses(methods)
    stage.finish()


if __name__ == "__main__":
    main()
