"""docs/ names what exists, and nothing else."""

import importlib
import re
import subprocess
import tomllib

import pytest
import yaml

from docs.generator.__main__ import PAGES
from docs.generator.measurements import render_measurement_files
from docs.generator.results import load
from ottla.client import Admin
from tests.kafka_suite.verdicts import read_left_out
from tests.support.cluster.code_blocks import shell_blocks
from tests.support.paths import ROOT, matching

DOCS = ROOT / "docs"


@pytest.mark.parametrize("name", PAGES)
def test_pages_made_from_the_code_are_up_to_date(name):
    assert (DOCS / "reference" / name).read_text("utf-8") == PAGES[name](), "run `make generate`"


def test_every_alert_is_listed_and_explains_itself():
    rules = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text("utf-8"))
    alerts = {rule["alert"]: rule for group in rules["groups"] for rule in group["rules"]}
    page = (DOCS / "operate/monitoring.md").read_text("utf-8")
    rows = re.findall(r"\| (critical|warning) \| (.+) \|$", page, re.M)
    listed = {name: severity for severity, names in rows for name in re.findall(r"\w+", names)}
    assert listed == {name: rule["labels"]["severity"] for name, rule in alerts.items()}
    for rule in alerts.values():
        assert {"summary", "remedy"} <= rule["annotations"].keys()


def test_the_readme_counts_the_tests_of_kafka_that_are_not_run():
    excuses = read_left_out((ROOT / "tests/kafka_suite/left_out.toml").read_text("utf-8"))
    count = sum(excuse.kind == "not_run" for excuse in excuses.values())
    assert f"Another {count} tests are not run" in (ROOT / "README.md").read_text("utf-8")


def test_the_readme_counts_the_tests_of_kafka_that_run_with_an_old_default():
    listed = tomllib.loads((ROOT / "tests/kafka_suite/classes.toml").read_text("utf-8"))
    count = len(listed["reading_uncommitted"] + listed["reusing_offsets"])
    readme = " ".join((ROOT / "README.md").read_text("utf-8").split())
    assert f"In {count} tests, Ottla runs with an old default" in readme


def test_no_shell_block_has_a_comment_which_zsh_would_pass_on_as_arguments():
    pages = matching("*.md", "docs/**/*.md", "clients/*/README.md", "tests/**/README.md")
    lines = [line for page in pages for block in shell_blocks(page) for line in block.splitlines()]
    assert [line for line in lines if re.search(r"(^|\s)#", line)] == []


def anchors(page):
    """What a link can name in a page: its headings, as GitHub and others write them."""
    titles = re.findall(r"^#+ (.+)$", page.read_text("utf-8"), re.M)
    return {re.sub(r"[^\w -]", "", title.lower()).strip().replace(" ", "-") for title in titles}


@pytest.mark.needs("git")
@pytest.mark.process
def test_links_between_files_lead_somewhere():
    tracked = subprocess.run(
        ["git", "ls-files", "*.md"], cwd=ROOT, capture_output=True, text=True, check=True
    ).stdout.split()
    for name in tracked:
        file = ROOT / name
        for path, anchor in re.findall(r"\]\(([^)#:]*)#?([^):]*)\)", file.read_text("utf-8")):
            target = file.parent / path if path else file
            assert target.exists(), (name, path)
            assert not anchor or anchor in anchors(target), (name, path, anchor)


def test_the_index_lists_every_page():
    listed = set(re.findall(r"\]\((\w+/[\w-]+\.md)\)", (DOCS / "README.md").read_text("utf-8")))
    assert listed == {str(page.relative_to(DOCS)) for page in DOCS.rglob("*.md")} - {"README.md"}
    assert "(docs/README.md)" in (ROOT / "README.md").read_text("utf-8")


def test_every_method_of_admin_is_listed():
    table = (
        (DOCS / "reference/python-client.md").read_text("utf-8").partition("| methods | for |")[2]
    )
    listed = set(re.findall(r"`(\w+)`", table.partition("\n\n")[0]))
    assert listed == {name for name in dir(Admin) if not name.startswith("_")} - {"close"}


def test_the_public_modules_exist():
    section = (
        (DOCS / "reference/python-client.md").read_text("utf-8").partition("## Public modules")[2]
    )
    names = re.findall(r"`(ottla\.[\w.]+)`", section)
    assert names
    for name in names:
        importlib.import_module(name)


def test_troubleshooting_quotes_real_log_lines_and_metrics():
    section = (
        (DOCS / "operate/troubleshooting.md")
        .read_text("utf-8")
        .partition("## Why did a follower")[2]
    )
    section = section.partition("\n## ")[0]
    metrics = (DOCS / "reference/metrics.md").read_text("utf-8")
    for name in re.findall(r"`ottla_\w+`", section):
        assert name in metrics
    files = matching("broker/**/*.py", "controller/**/*.py", "storage/process/*.py")
    source = "".join(file.read_text("utf-8") for file in files)
    quotes = re.findall(r"`((?:broker \d|orders-0:|the |no )[^`]+)`", section)
    assert quotes
    for quote in quotes:
        for words in re.split(r"orders-0|[\d…:(),]+", quote):  # the text between the arguments
            assert words.strip() in source, quote


def test_the_measured_figures_are_those_of_the_result_files():
    for path, text in render_measurement_files(
        load(), (ROOT / "README.md").read_text("utf-8")
    ).items():
        assert (ROOT / path).read_text("utf-8") == text, "run `make generate`"
