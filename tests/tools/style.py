"""Refuses the unclear docstrings and names that a pattern can find, and unknown safety rules.

`make check` runs this file. With paths as arguments, it checks only those files and folders.
"""

import ast
import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
SOURCE = ("broker", "controller", "storage", "clients", "deploy", "docs")
"""The folders whose docstrings and names are checked."""
CITING = (*SOURCE, "proto", "tests", "README.md", "CHANGELOG.md", "SECURITY.md")
"""The folders and files whose citations of safety rules are checked."""
SAFETY = "tests/SAFETY.md"
_SKIPPED_FOLDERS = {"generated", "node_modules", "target", "build", "__pycache__"}
_GENERATED = re.compile(r'"""[^"]*\bGenerated (?:from|by) ')

_ERROR_CLASS = r"(?:[A-Z]\w*)?(?:Error|Exception)"
_ERROR_CODE = r"[A-Z]+(?:_[A-Z]+)+"
_ERROR = rf"`?(?:{_ERROR_CLASS}|{_ERROR_CODE})`?"
_SENTENCE_START = r"(?:\A|(?<=[.?!])\s+|\n\s*\n\s*)"
DOCSTRING_FORMS = {
    r"\A(?P<form>Of|The same)\b": 'name the subject: "Return the position of the first batch."',
    rf"\A(?P<form>{_ERROR}(?:(?:,| or|, or) {_ERROR})*(?:[.:]|\Z| (?:if|unless|when|for)\b))": (
        'begin with what it does: "Return the link. Raises RESOURCE_NOT_FOUND if there is none."'
    ),
    rf"{_SENTENCE_START}(?P<form>`?None`?:)": 'write a sentence: "Returns None if …"',
    rf"(?!\A){_SENTENCE_START}(?P<form>`?{_ERROR_CLASS}`?:)": (
        'write a sentence: "Raises SomeError if …"'
    ),
    r"(?P<form>See the module\.)": "put the explanation here, because an editor shows it alone",
}
"""Each pattern of an unclear docstring, and the advice for it."""

RETIRED_WORDS = {
    "take_office": "activate_controller",
    "one_step_on": "bump_epochs",
    "take_up": "add_replica",
    "let_go": "drop_replica",
    "ladder": "election_order",
    "rung": "step",
    "climb": "choose_leader",
}
"""Each word that no identifier may contain, and an example of a plain name."""
RETIRED_IN_QUORUM = {"promise": "pre_vote"}
RETIRED_CLASSES = {"Row": "ApiEntry", "Standing": "LogTrust"}
RELEASED_NAMES: Collection[tuple[str, str]] = ()
"""The file and the name of each exception. Only a released public name is a reason for one."""

_RULE = r"(?:\d+|(?!N)[A-Z])\b(?![-'’]\w|\.\d)"  # "rule N" is a placeholder
_GAP = r"(?: |\n *(?:# )?)"  # a citation can continue on the next line
_CITATION = re.compile(
    rf"\b[Rr]ule(?:{_GAP}{_RULE}|s{_GAP}{_RULE}(?:(?:,|,?{_GAP}(?:and|or|to)){_GAP}{_RULE})*)"
)


class Finding(NamedTuple):
    line: int
    message: str


def check_docstrings(nodes: Iterable[ast.AST]) -> Iterator[Finding]:
    """Check every string that is a statement, which includes the docstrings of attributes."""
    for node in nodes:
        match node:
            case ast.Expr(value=ast.Constant(value=str(text))):
                for pattern, advice in DOCSTRING_FORMS.items():
                    if found := re.search(pattern, text.strip()):
                        offset = len(text) - len(text.lstrip()) + found.start("form")
                        line = node.lineno + text.count("\n", 0, offset)
                        yield Finding(line, f'docstring with "{found["form"]}"; {advice}')


def check_names(nodes: Iterable[ast.AST], path: str) -> Iterator[Finding]:
    """Check each name where it is defined. A name that a library defines is therefore allowed."""
    retired = RETIRED_WORDS | (RETIRED_IN_QUORUM if path.startswith("controller/quorum/") else {})
    pattern = re.compile(rf"(?:^|_)({'|'.join(retired)})[sd]?(?:_|$)")
    for line, name, kind in [(1, Path(path).stem, "module"), *_definitions(nodes)]:
        if (path, name) in RELEASED_NAMES:
            continue
        if name == "one" and kind == "variable":
            yield Finding(line, "variable `one`; name what it holds: `for replica in replicas`")
        elif name.lstrip("_") in RETIRED_CLASSES and kind == "class":
            plain = RETIRED_CLASSES[name.lstrip("_")]
            yield Finding(line, f"class `{name}`; name what it describes, as `{plain}` does")
        elif found := pattern.search(re.sub("(?<=[a-z])(?=[A-Z])", "_", name).lower()):
            plain = retired[found[1]]
            yield Finding(line, f"`{name}` has a private word; use the field's, such as `{plain}`")


def _definitions(nodes: Iterable[ast.AST]) -> Iterator[tuple[int, str, str]]:
    """Yield the line, the name and the kind of everything that the module defines."""
    for node in nodes:
        match node:
            case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name):
                yield node.lineno, name, "variable"
            case ast.MatchAs(name=str(name)) | ast.ExceptHandler(name=str(name)):
                yield node.lineno, name, "variable"
            case ast.Attribute(attr=name, ctx=ast.Store()):
                yield node.lineno, name, "attribute"
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield node.lineno, name, "function"
            case ast.ClassDef(name=name):
                yield node.lineno, name, "class"


def safety_rules(text: str) -> set[str]:
    """Return the numbers and letters in the first column of the tables of SAFETY.md."""
    return set(re.findall(r"^\| *(\d+|[A-Z]) *\|", text, re.M))


def check_citations(text: str, rules: Collection[str]) -> Iterator[Finding]:
    for citation in _CITATION.finditer(text):
        for rule in re.findall(r"\b(?:\d+|[A-Z])\b", citation[0]):
            if rule not in rules:
                line = 1 + text.count("\n", 0, citation.start())
                yield Finding(line, f"{SAFETY} has no rule {rule}; cite one from its first column")


def check_file(path: str, text: str, rules: Collection[str]) -> list[Finding]:
    """Return the findings for the file at `path`, which is relative to the checkout."""
    findings = list(check_citations(text, rules))
    if path.endswith(".py") and path.partition("/")[0] in SOURCE and not _GENERATED.match(text):
        try:
            nodes = list(ast.walk(ast.parse(text)))
        except SyntaxError as error:
            return [Finding(error.lineno or 1, f"invalid Python: {error.msg}")]
        findings += [*check_docstrings(nodes), *check_names(nodes, path)]
    return sorted(set(findings))


def _files(path: Path) -> Iterator[Path]:
    if path.is_file():
        yield path
    for folder, folders, names in os.walk(path):
        folders[:] = sorted(
            name for name in folders if name not in _SKIPPED_FOLDERS and not name.startswith(".")
        )
        for name in sorted(names):
            if name.endswith((".py", ".md", ".proto")):
                yield Path(folder, name)


def main(paths: Sequence[str], root: Path = ROOT) -> int:
    """Print the findings, and return the exit code."""
    rules = safety_rules((root / SAFETY).read_text("utf-8"))
    code = 0
    for path in paths:
        if not (root / path).exists():
            sys.stderr.write(f"error: the checkout has no {path}\n")
            return 2
        for file in _files(root / path):
            name = file.relative_to(root).as_posix()
            for line, message in check_file(name, file.read_text("utf-8"), rules):
                sys.stdout.write(f"{name}:{line}: {message}\n")
                code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or CITING))
