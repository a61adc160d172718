"""Each job on GitHub has the programs and the time that its tests need."""

import re

import pytest
import yaml

from tests.support.paths import ROOT, matching
from tests.tools.tasks import Table

JOBS = {
    f"{path.stem}/{name}": job
    for path in matching(".github/workflows/*.yml")
    for name, job in yaml.safe_load(path.read_text("utf-8"))["jobs"].items()
    if "steps" in job
}
CI_ACTION = "./.github/actions/ci"
"""It runs .ci/run, which installs the programs."""
ON_THE_RUNNERS = {"bash", "curl", "git", "keytool", "lsof", "node", "openssl", "ps"}
"""According to the lists in actions/runner-images."""
PACKAGES = {"PG_CTL": "postgresql"}


def programs_needed_by(targets):
    commands = "\n".join(Table({}).commands(*targets))
    for name in {*re.findall(r" (tests/[\w/.]+)", commands)}:
        for path in matching(name if name.endswith(".py") else f"{name}/**/*.py"):
            for names in re.findall(r"mark\.needs\(([^)']*)\)", path.read_text("utf-8")):
                yield from (PACKAGES.get(word, word) for word in re.findall(r"[\w-]+", names))


@pytest.mark.parametrize("job", JOBS.values(), ids=JOBS)
def test_a_job_installs_the_programs_of_its_tests(job):
    commands = "\n".join(step.get("run", step.get("uses")) for step in job["steps"])
    targets = " ".join(re.findall(r"\bmake ([a-z -]+)", commands)).split()
    needed = {*programs_needed_by(targets)} if targets and CI_ACTION not in commands else set()
    assert {name for name in needed - ON_THE_RUNNERS if name not in commands} == set()


def test_each_stage_of_the_night_has_a_job_with_time_to_spare():
    script = (ROOT / ".ci/run").read_text("utf-8")
    minutes_max = int(re.search(r"stage_minutes_max=(\d+)", script)[1])
    job = JOBS["nightly/stage"]
    assert ".ci/run list" in str(JOBS[f"nightly/{job['needs']}"]["steps"])
    assert job["steps"][-1] == {"uses": CI_ACTION, "with": {"stages": "${{ matrix.stage }}"}}
    assert job["timeout-minutes"] >= 3 * minutes_max


def test_the_night_takes_its_campaigns_from_the_table():
    job = JOBS["nightly/campaign"]
    assert job["strategy"]["matrix"] == {
        "campaign": "${{ fromJSON(needs.list.outputs.campaigns) }}"
    }
    listing = JOBS[f"nightly/{job['needs']}"]
    assert "campaigns" in listing["outputs"]
    assert "campaigns=$(python3 -I tests/tools/tasks.py nightly)" in listing["steps"][-1]["run"]
