"""The verdict on a play of a lasting fault, and the recorded table of these plays."""

import pytest

from docs.generator.lasting_faults import FaultResultRow, lasting_faults_table, load_rows, save_rows
from tests.benchmark.lasting_faults.faults import FAULTS
from tests.benchmark.lasting_faults.play import Outcome

BY_NAME = {fault.name: fault for fault in FAULTS}
NOISE_SECONDS = 1.0


@pytest.mark.parametrize(
    ("fault", "gap", "served_after", "is_late"),
    [
        ("dead: broker", 14.0, 14.0, False),
        ("dead: broker", 16.0, 16.0, True),
        ("dead: broker", 4.0, 22.0, True),
        ("deaf to nodes: broker", 62.0, 62.0, True),
        ("deaf: broker", 62.0, 62.0, False),
        ("paused: controller", 76.0, 76.0, True),
        ("paused: controller", None, 141.0, True),
    ],
)
def test_only_a_silent_connection_excuses_a_late_service(fault, gap, served_after, is_late):
    outcome = Outcome({"librdkafka": gap}, {"librdkafka": served_after}, 1.0, "")
    assert outcome.late_clients(BY_NAME[fault]) == ["librdkafka"] * is_late


def test_only_records_from_the_start_of_a_fault_may_be_lost():
    outcome = Outcome({}, {}, 1.0, "", lost_at_seconds=(-12.0, -0.2, 3.1, 10.5))
    assert outcome.forbidden_losses == [-12.0, 10.5]


def test_the_table_has_the_longest_gap_of_each_fault(tmp_path):
    for system, gaps in (("ottla", (0.4, 2.5)), ("kafka", (9.0, None))):
        rows = {
            name: FaultResultRow({"aiokafka": gap}, 2.2, "2027-01-01", system, "a machine")
            for name, gap in zip(("dead: broker", "dead: controller"), gaps, strict=True)
        }
        save_rows(system, rows, tmp_path)
    text = lasting_faults_table(load_rows("ottla", tmp_path), load_rows("kafka", tmp_path))
    assert "| dead | 2.5 s | not served |" in text
    assert "load average of up to 2.2" in text


@pytest.mark.parametrize("name", BY_NAME)
def test_ottla_is_recorded_as_no_worse_than_kafka(name):
    ottla, kafka = (load_rows(system)[name].gap_seconds for system in ("ottla", "kafka"))
    assert None not in ottla.values()
    # With a silent connection, chance decides how many of its time-outs aiokafka waits for.
    for client in ["librdkafka"] if BY_NAME[name].silences_clients else ottla:
        assert kafka[client] is None or ottla[client] <= kafka[client] + NOISE_SECONDS
