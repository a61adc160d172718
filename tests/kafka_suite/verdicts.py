"""Compares the results of the runs with left_out.toml."""

import tomllib
from dataclasses import dataclass

KINDS = ("internals", "differs", "not_run")


@dataclass(frozen=True)
class Run:
    """One execution of a test method. A method has a run for each of its parameters."""

    method: str
    number: int
    title: str
    status: str
    """JUnit's: SUCCESSFUL, FAILED, or ABORTED if the test's own assumption does not hold."""
    trace: str
    seconds: float
    has_cluster: bool
    """False for the unit tests that some classes have too. They say nothing about Ottla."""
    has_other_wording: bool = False
    """Whether an assertion has ignored the wording of an error (Wording.java)."""

    @property
    def name(self):
        return f"{self.method}[{self.number}]"

    @property
    def has_failed(self):
        return self.status == "FAILED"


@dataclass(frozen=True)
class Excuse:
    """Why a test is left out."""

    kind: str
    reason: str
    fails_with: str | None
    """A part of the stack trace. A test that fails in another way is not excused.
    None for the kind not_run."""


def read_left_out(text):
    """The excuse for each `Class#method` or `Class#method[number]`."""
    excuses = {}
    for kind, groups in tomllib.loads(text).items():
        if kind not in KINDS:
            raise ValueError(f"left_out.toml has [[{kind}]]; the kinds are {', '.join(KINDS)}")
        for group in groups:
            for name in group["tests"]:
                if name in excuses:
                    raise ValueError(f"left_out.toml lists {name} twice")
                excuses[name] = Excuse(kind, group["reason"], group.get("fails_with"))
    return excuses


def excuse_of(run, excuses):
    return excuses.get(run.name) or excuses.get(run.method)


def fault_of(run, excuses):
    """Why this run fails the stage, or None."""
    excuse = excuse_of(run, excuses)
    if not run.has_failed:
        return "passes, so remove it from left_out.toml" if excuse else None
    if excuse is not None and excuse.fails_with in run.trace:
        return None
    first_line = run.trace.partition("\n")[0][:300]
    return f"fails for another reason than the listed one: {first_line}" if excuse else first_line


def is_to_run(method_name, excuses):
    return method_name not in excuses or excuses[method_name].kind != "not_run"


def unmatched(excuses, method_names, runs):
    """The entries of left_out.toml for these methods' classes that name no method and no run."""
    classes = {name.partition("#")[0] for name in method_names}
    names = {*method_names, *(run.name for run in runs)}
    return sorted(name for name in excuses.keys() - names if name.partition("#")[0] in classes)


@dataclass(frozen=True)
class Counts:
    """Of the runs with a cluster."""

    passed: int
    passed_with_other_wording: int
    applying: int
    """All but those that need Kafka's internals."""
    internals: int

    @classmethod
    def of(cls, runs, excuses):
        counted = [run for run in runs if run.has_cluster and run.status != "ABORTED"]
        kinds = [excuse.kind for run in counted if (excuse := excuse_of(run, excuses))]
        internals = kinds.count("internals")
        passed = [run for run in counted if not run.has_failed]
        with_other_wording = sum(run.has_other_wording for run in passed)
        return cls(len(passed), with_other_wording, len(counted) - internals, internals)

    def __str__(self):
        return (
            f"{self.passed:,} of {self.applying:,} runs pass, "
            f"{self.passed_with_other_wording:,} of them with another wording of an error; "
            f"{self.internals:,} more need Kafka's internals"
        )
